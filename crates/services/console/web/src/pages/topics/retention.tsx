// A topic's retention in a few words.
import type { JSX } from "preact";
import { link } from "../../address";
import { useRead } from "../../api";
import { bytes, duration } from "../../format";
import { onTopic, useIsAllowed } from "../../permissions";
import type { SettingRow } from "../../types";

const REFRESH_MS = 30_000;

function describe(settings: SettingRow[]): string {
  const value = (name: string): string => settings.find((it) => it.name === name)?.value ?? "-1";
  const policy = value("cleanup.policy");
  const limit = (name: string, format: (value: number) => string): string[] =>
    policy.includes("delete") && Number(value(name)) >= 0 && value(name) !== "9223372036854775807" ? [format(Number(value(name)))] : [];
  const limits = [...limit("retention.ms", duration), ...limit("retention.bytes", (size) => `${bytes(size)} per partition`)].join(" or ");
  if (policy.includes("compact")) return limits ? `${limits}, compacted` : "Compacted";
  return limits || "Forever";
}

export function Retention({ topic }: { topic: string }): JSX.Element {
  // A denied call would fill the audit log.
  const { data } = useRead("settings.list", useIsAllowed(onTopic("DESCRIBE_CONFIGS", topic)) ? { topic } : null, REFRESH_MS);
  return data ? <a href={link("topics", topic, "settings")}>{describe(data)}</a> : <>–</>;
}
