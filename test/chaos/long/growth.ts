/** Compares the last third of the long run with its middle third. */
import type { Measures } from "./measure.ts";
import { RETENTIONS } from "./retentions.ts";

const MAX_GROWTH = 1.2;
/** A kind of row or a folder may be almost empty, so that one object would exceed a fifth. */
const TOLERANCES: Readonly<Record<string, number>> = { rows: 10, files: 10, disk: 4 };

export interface Sample {
  /** The share of the run that has passed, from 0 to 1. */
  readonly progress: number;
  /** By what was measured, such as a host. */
  readonly subjects: Readonly<Record<string, Measures>>;
}

export interface Comparison {
  readonly subject: string;
  readonly name: string;
  readonly middle: number;
  readonly last: number;
  readonly hasGrown: boolean;
  /** The rule of the product that ends this growth, if there is such a rule. */
  readonly retention: string | undefined;
}

export function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  return (sorted[(sorted.length - 1) >> 1]! + sorted[sorted.length >> 1]!) / 2;
}

/** @throws if a third has no sample */
export function compareThirds(samples: readonly Sample[]): Comparison[] {
  const middle = samples.filter(({ progress }) => progress > 1 / 3 && progress <= 2 / 3);
  const last = samples.filter(({ progress }) => progress > 2 / 3);
  if (middle.length === 0 || last.length === 0)
    throw new Error("the run was too short to measure both its middle and its last third");
  const listKeys = (objects: object[]) => [...new Set(objects.flatMap(Object.keys))];
  return listKeys(last.map(({ subjects }) => subjects)).flatMap((subject) =>
    listKeys(last.map(({ subjects }) => subjects[subject] ?? {}))
      .sort()
      .map((name) => {
        const toMedian = (third: Sample[]) =>
          median(third.map(({ subjects }) => subjects[subject]?.[name] ?? 0));
        const values = { middle: toMedian(middle), last: toMedian(last) };
        const tolerance = TOLERANCES[name.split(" ")[0]!] ?? 0;
        return {
          subject,
          name,
          ...values,
          hasGrown: values.last > Math.max(values.middle * MAX_GROWTH, values.middle + tolerance),
          retention: RETENTIONS.find(([, pattern]) => pattern.test(name))?.[0],
        };
      }),
  );
}

export const describeComparison = ({ subject, name, middle, last }: Comparison): string =>
  `${subject}: ${name} ${Math.round(middle)} → ${Math.round(last)}`;
