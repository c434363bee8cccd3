/** Values from the catalogs of the releases. */
import { ENTRY_SCHEMAS } from "../../../../src/domain/index.ts";
import { readReleased } from "../../../support/released.ts";

const readValue = (release: Parameters<typeof readReleased>[0], name: string): unknown =>
  (readReleased(release, "stored-values") as Record<string, unknown>)[name];

const { template, job, secret } = ENTRY_SCHEMAS;

export const imageOf030 = template.parse(readValue("19376bf9", "image"));
export const pullOf030 = job.parse(readValue("19376bf9", "pull"));
/** Has rules. 0.5.0 stores the same form. */
export const secretOf040 = secret.parse(readValue("df53355a", "secret"));
export const imageOf050 = template.parse(readValue("1db22f29", "image"));
export const pullOf050 = job.parse(readValue("1db22f29", "pull"));
/** Its steps have no network, a host and a limit. */
export const buildOf050 = job.parse(readValue("1db22f29", "build"));
