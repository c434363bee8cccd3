/**
 * Releases up to 0.3.0 keep the purpose of a template in its labels. 0.4.0 and 0.5.0 write both the
 * labels and the fields, but keep the parent of a committed image only in a label. A bundle has only
 * the labels, whichever release has made it.
 */
import { isDeepStrictEqual } from "node:util";
import {
  type JobRecord,
  type TemplatePurpose,
  type TemplateRecord,
  isImage,
  withoutFields,
  withoutUndefined,
} from "../../domain/index.ts";

type Labels = Record<string, string>;

const KEY_LABEL = "templatecenter.run";
/** Present with every purpose, and blank for an image that a build has made. */
const DIGEST_LABEL = "templatecenter.run.digest";
const EMPTY_LABEL = "templatecenter.volume-files";
const PARENT_LABEL = "templatecenter.parent-image";

function readPurpose({ purpose, image }: TemplatePurpose, labels: Labels): TemplatePurpose {
  const key = labels[KEY_LABEL];
  if (purpose === undefined) {
    if (labels[EMPTY_LABEL] === "true") return { purpose: "empty" };
    const digest = labels[DIGEST_LABEL] || undefined;
    return { purpose: "image", image: withoutUndefined({ key, digest }) };
  }
  if (image === undefined) return { purpose };
  // 0.3.0 takes an image's name away by removing only the label.
  return { purpose, image: key === undefined ? withoutFields(image, "key") : image };
}

function withoutPurposeLabels(labels: Labels): Labels {
  const purposeLabels = [KEY_LABEL, DIGEST_LABEL, EMPTY_LABEL, PARENT_LABEL];
  return Object.fromEntries(Object.entries(labels).filter(([key]) => !purposeLabels.includes(key)));
}

const omitKeyLabel = ({ [KEY_LABEL]: _key, ...others }: Labels): Labels => others;

function addPurposeLabels(labels: Labels | undefined, { purpose, image }: TemplatePurpose): Labels {
  const all = { ...labels };
  if (image?.key !== undefined) all[KEY_LABEL] = image.key;
  all[DIGEST_LABEL] = image?.digest ?? "";
  if (image?.parent !== undefined) all[PARENT_LABEL] = image.parent;
  if (purpose === "empty") all[EMPTY_LABEL] = "true";
  return all;
}

function withParent<T extends TemplatePurpose>(record: T, labels: Labels | undefined): T {
  const parent = labels?.[PARENT_LABEL];
  if (parent === undefined || !isImage(record) || record.image?.parent !== undefined) return record;
  return { ...record, image: { ...record.image, parent } };
}

/** The labels stay, because the template was listed with them. Nothing else reads them. */
export function upgradeTemplatePurpose(template: TemplateRecord): TemplateRecord {
  const { labels, purpose, origin_sandbox_id = "" } = template;
  if (labels?.[DIGEST_LABEL] === undefined) return withParent(template, labels);
  // A commit may have inherited the labels, and is no image.
  if (purpose === undefined && origin_sandbox_id !== "") return template;
  const madeFor = readPurpose(template, labels);
  const hasLostName = madeFor.image !== undefined && madeFor.image.key === undefined;
  const kept = hasLostName ? omitKeyLabel(labels) : labels;
  const present = withParent({ ...template, ...madeFor, labels: kept }, labels);
  return isDeepStrictEqual(present, template) ? template : present;
}

export function upgradeJobPurpose(job: JobRecord): JobRecord {
  if (job.request?.labels?.[DIGEST_LABEL] === undefined) return job;
  const { labels: stored, ...rest } = job.request;
  const labels = withoutPurposeLabels(stored);
  const request = Object.keys(labels).length === 0 ? rest : { ...rest, labels };
  return withParent({ ...job, ...readPurpose(job, stored), request }, stored);
}

/** @param madeFor differs from the template's own fields for a variant, which has no `image` */
export function withTemplateLabels(
  template: TemplateRecord,
  madeFor: TemplatePurpose = template,
): TemplateRecord {
  if (madeFor.purpose === undefined) return template;
  return { ...template, labels: addPurposeLabels(template.labels, madeFor) };
}

export function withJobLabels(job: JobRecord): JobRecord {
  const { purpose, request } = job;
  if (purpose === undefined || request === undefined) return job;
  return { ...job, request: { ...request, labels: addPurposeLabels(request.labels, job) } };
}
