// A connector's settings as JSON and as a command.
import { isLosslessNumber, parse } from "lossless-json";
import { command, quote } from "../../format";
import type { ConnectorDraft, ConnectorForm } from "../../types";

export type Config = ConnectorDraft["config"];

export const REFRESH_MS = 2000;
export const CLASS = "connector.class";

export const entries = (config: Config): [string, string][] => Object.entries(config).map(([name, value]) => [name, value ?? ""]);

export const shortClass = (name: string): string => name.slice(name.lastIndexOf(".") + 1);

const isObject = (it: unknown): it is Record<string, unknown> => !!it && typeof it === "object" && !Array.isArray(it) && !isLosslessNumber(it);

/** Reads an object of settings, or `{"name": .., "config": {..}}`. Numbers keep their digits. */
export function fromJson(text: string): Config {
  const json = parse(text);
  if (!isObject(json)) throw new Error("The text must be a JSON object.");
  const settings = isObject(json.config) ? { ...(json.name !== undefined && { name: json.name }), ...json.config } : json;
  const plain = ([name, value]: [string, unknown]): [string, string] => {
    if (typeof value === "object" && !isLosslessNumber(value)) throw new Error(`${name} must be a string, a number or a boolean.`);
    return [name, String(value)];
  };
  return Object.fromEntries(Object.entries(settings).map(plain));
}

const isReference = (value: string): boolean => /^\$\{[^}]*:[^}]*\}$/.test(value);

export function hasSecretName(form: ConnectorForm, name: string): boolean {
  const isPassword = form.settings.some((it) => it.name === name && it.kind === "PASSWORD");
  return isPassword || form.secret_words.some((word) => name.toLowerCase().includes(word));
}

/** The command takes each value that may hold a secret from a variable of the shell. */
export function commandFor(verb: string, config: Config, form?: ConnectorForm): string {
  const isSecret = ([name, value]: [string, string]): boolean => {
    if (name === "name" || name === CLASS || !value || isReference(value)) return false;
    const hasLogin = /(:\/\/|^jdbc:).*@|\[hidden\]|\bsig=/s.test(value);
    return !form || hasLogin || hasSecretName(form, name) || (/[=:]/.test(value) && hasSecretName(form, value));
  };
  // Without the prefix a connector could name one of the user's own variables, and so get its value.
  const variable = (name: string): string => `SETTING_${name.toUpperCase().replace(/\W/g, "_")}`;
  const secrets = entries(config).filter(isSecret).map(([name]) => ` --set ${quote(`${name}=`)}"\${${variable(name)}:?}"`);
  const plain = Object.fromEntries(entries(config).filter((it) => !isSecret(it)));
  return `${command("connector", verb, "-")}${secrets.join("")} <<'EOF'\n${JSON.stringify(plain, null, 2)}\nEOF`;
}
