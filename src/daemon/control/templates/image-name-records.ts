/**
 * Stores the names of images, as tags with the field `image`. A name can have several records,
 * because other readers expect certain ids. A change is written to all records of the name, and the
 * change that was requested last counts.
 */
import { createHash } from "node:crypto";
import {
  defineIndex,
  type JobRecord,
  type TagChange,
  type TagRecord,
  type TemplateRecord,
  promoteTag,
  qualifiedName,
  splitLocalImage,
  splitName,
  withoutUndefined,
} from "../../../domain/index.ts";
import { DELETE, UNCHANGED, type Records } from "../records/records.ts";

export interface ImageName {
  readonly project: string | undefined;
  /** A normalised reference. */
  readonly image: string;
}

export const DEFAULT_NAMESPACE = "docker.io/library/";
/** Starts of the ids of the records that pulls write, and of those of given names. */
const [PULLED, GIVEN] = ["pulled", "image"];

/** A reference has characters that a tag can't have. */
function toRecordId(prefix: string, { project, image }: ImageName): string {
  const hash = createHash("sha256").update(image).digest("hex").slice(0, 16);
  const readable = image
    .replace(/^.*\//, "")
    .toLowerCase()
    .replaceAll(/[^\w.]/g, "-")
    .slice(0, 64);
  return qualifiedName(project, `${prefix}.${readable}.${hash}`);
}

/** Lists of tags leave these records out, since no user has asked for a tag. */
export const isPullRecord = ({ name, image }: TagRecord): boolean =>
  image !== undefined && splitName(name).name.startsWith(`${PULLED}.`);

/** Digests and paths say by themselves which image they mean. */
export const isMovableName = (reference: string): boolean =>
  !reference.includes("@") && splitLocalImage(reference) === undefined;

/** Returns the reference that docker reads into the name of a template or tag. */
export const toImageReference = (tag: string): string =>
  DEFAULT_NAMESPACE + (tag.includes(":") ? tag : `${tag}:latest`);

const getRequestTime = (tag: TagRecord | undefined): string => tag?.history.at(-1)?.asked_at ?? "";

const RECORDS_BY_NAME = defineIndex("tag", ({ name, image }) =>
  image === undefined ? [] : [`${splitName(name).project ?? ""} ${image}`],
);

/** Of records that a request has changed together, the tag of `build -t` is the first. */
const toRank = (tag: TagRecord): number =>
  isPullRecord(tag) ? 2 : Number(splitName(tag.name).name.startsWith(`${GIVEN}.`));

/** Lists the records of a name, the latest first. The tags of `build -t` are among them. */
export const listNameRecords = (
  records: Pick<Records, "index">,
  { project = "", image }: ImageName,
): TagRecord[] =>
  records
    .index(RECORDS_BY_NAME)
    .list(`${project} ${image}`)
    .sort(
      (a, b) =>
        Date.parse(getRequestTime(b)) - Date.parse(getRequestTime(a)) || toRank(a) - toRank(b),
    );

/** Returns a time after the name's last change and after `times`, whatever clock has made those. */
export function chooseRequestTime(
  records: Pick<Records, "index">,
  name: ImageName,
  times: readonly string[],
): string {
  const known = [...times, ...listNameRecords(records, name).map(getRequestTime)];
  return new Date(Math.max(...known.map((time) => Date.parse(time) || 0)) + 1).toISOString();
}

interface NameChange extends Pick<TagChange, "id" | "actor" | "at"> {
  readonly templateId: string;
  readonly requestedAt: string;
  /** For a pull: what the name means at its source. */
  readonly pulledDigest?: string;
  /** The template's tag that is to stand for the name. */
  readonly tag?: string;
}

/** Points the name to a template, unless a later request has moved the name. */
export async function writeImageName(
  records: Pick<Records, "index" | "update">,
  name: ImageName,
  { templateId, pulledDigest, tag, ...change }: NameChange,
): Promise<void> {
  const own = tag ?? toRecordId(pulledDigest === undefined ? GIVEN : PULLED, name);
  const existing = listNameRecords(records, name).map((record) => record.name);
  // `run` reads the tag of `build -t` directly, so that tag must not be left behind by a crash.
  for (const id of new Set([...existing, own])) {
    const move = (current: TagRecord | undefined) => {
      if (getRequestTime(current) >= change.requestedAt) return UNCHANGED;
      const next = promoteTag(current, templateId, { ...change, name: id }) ?? current;
      const last = next?.history.at(-1);
      if (next === undefined || last === undefined) return UNCHANGED;
      const step = { ...last, asked_at: change.requestedAt, pulled_digest: pulledDigest };
      return { ...next, image: name.image, history: next.history.with(-1, withoutUndefined(step)) };
    };
    await records.update("tag", id, move, { everywhere: true });
  }
}

export async function deleteImageName(records: Records, name: ImageName): Promise<void> {
  const ids = listNameRecords(records, name).map((record) => record.name);
  for (const id of ids.reverse())
    await records.update("tag", id, (tag) => (tag ? DELETE : UNCHANGED), { everywhere: true });
}

/** Gives the name of its source to the template that a pull has made. A repair moves no name. */
export async function claimPulledName(
  records: Records,
  job: JobRecord,
  template: TemplateRecord | undefined,
  at: string,
): Promise<void> {
  const { job_id: id, project, request: { source_image_ref: image = "" } = {} } = job;
  const { key, digest: pulledDigest } = template?.image ?? {};
  if (job.of_template === true || template === undefined || key === undefined) return;
  if (pulledDigest === undefined || image === "" || !isMovableName(image)) return;
  const requestedAt = job.name_requested_at ?? template.created_at;
  const change = { id, actor: `job:${id}`, at, requestedAt, pulledDigest };
  await writeImageName(
    records,
    { project, image },
    { ...change, templateId: template.template_id },
  );
}
