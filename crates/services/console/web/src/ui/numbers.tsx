// A field for a list of partitions or brokers.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Field } from "./fields";

/** The protocol has 32 bits for both. */
const NUMBER_MAX = 2 ** 31 - 1;

/** The numbers, and their field. They are `null` while the text is not a list of different numbers up to `most`. */
export function useNumbers(label: string, texts: { placeholder?: string; hint: string }, most = NUMBER_MAX): [number[] | null, JSX.Element] {
  const [text, setText] = useState("");
  const numbers = text.trim() ? text.split(",").map((it) => (/^\d+$/.test(it.trim()) ? Number(it) : NaN)) : [];
  const error =
    numbers.some(isNaN) ? "Enter numbers separated by commas, such as 0,2."
    : numbers.some((it) => it > most) ? `The highest number is ${most}.`
    : new Set(numbers).size < numbers.length ? "Enter each number once."
    : null;
  return [error ? null : numbers, <Field label={label} value={text} set={setText} error={error} {...texts} />];
}

export const usePartitions = (count?: number): [number[] | null, JSX.Element] =>
  useNumbers("Partitions", { placeholder: "All", hint: "For example 0,2" }, count && count - 1);

/** The words of a command for some partitions. */
export const partitionOption = (partitions: number[] | null): string[] => (partitions?.length ? ["--partition", partitions.join()] : []);
