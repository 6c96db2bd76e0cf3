// Numbers, times and commands as text. A missing value is a dash.
type Maybe<T> = T | null | undefined;

const NONE = "–";
const whole = new Intl.NumberFormat("en");
const short = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });

/** A whole number with all its digits. A 64-bit number comes as text. */
export const count = (value: Maybe<number | string>): string =>
  value == null ? NONE : whole.format(typeof value === "string" ? BigInt(value) : Math.round(value));

export const compact = (value: Maybe<number>): string => (value == null ? NONE : short.format(value));

export const rate = (value: Maybe<number>): string => (value == null ? NONE : `${short.format(value)}/s`);

export const counted = (value: number, noun: string): string => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

export function bytes(value: Maybe<number>): string {
  if (value == null) return NONE;
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), 5);
  return `${(value / 1024 ** power).toFixed(power ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB", "PiB"][power]}`;
}

export function duration(ms: Maybe<number>): string {
  if (ms == null) return NONE;
  const units = [["d", 86_400_000], ["h", 3_600_000], ["min", 60_000], ["s", 1000]] as const;
  const [unit, size] = units.find(([, size]) => ms >= size) ?? ["ms", 1];
  return `${+(ms / size).toFixed(1)} ${unit}`;
}

/** The name of the browser's time zone, such as Europe/Oslo. */
export const ZONE = new Intl.DateTimeFormat().resolvedOptions().timeZone;

/** The local time and its zone. */
export const zonedTime = (ms: Maybe<number | string>): string => (ms == null ? NONE : `${time(ms)} ${ZONE}`);

/** The local time, with milliseconds. Show `ZONE` beside it. */
export function time(ms: Maybe<number | string>): string {
  if (ms == null) return NONE;
  const local = new Date(Number(ms) - new Date(Number(ms)).getTimezoneOffset() * 60_000);
  return isNaN(local.getTime()) ? String(ms) : local.toISOString().replace("T", " ").slice(0, -1);
}

/** One word for a POSIX shell. */
export const quote = (word: string): string =>
  /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;

/** A line of the `headwater` command. It leaves out the words that are `false` or missing. */
export const command = (...words: Maybe<string | number | false>[]): string =>
  ["headwater", ...words.filter((word) => word != null && word !== false).map((word) => quote(String(word)))].join(" ");
