/** Gives every request an id: the caller's, if it is valid, or a new one. */
import type { Random } from "../../../domain/index.ts";

const SANE = /^[A-Za-z0-9][A-Za-z0-9._:-]{0,127}$/;

export const chooseRequestId = (given: string | undefined, random: Random): string =>
  given !== undefined && SANE.test(given) ? given : random.uuid();
