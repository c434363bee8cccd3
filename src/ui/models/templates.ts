/** Names and short texts of templates. Pure. */
import { shortenImage, toImageTitle } from "../../domain/core.ts";
import {
  type NodeFact,
  type SleepSetting,
  type TemplateInfo,
  durationText,
} from "../../domain/index.ts";
import { formatSize } from "../frame/format.ts";
import { sentenceCase } from "../frame/status.ts";

/** Returns the name, or else the image without its digest, or else the id. */
export const templateName = (
  template: Pick<TemplateInfo, "template_id" | "display_name"> &
    Partial<Pick<TemplateInfo, "image_info" | "image_names" | "origin_sandbox_id">>,
): string =>
  template.display_name ||
  ((!template.origin_sandbox_id || template.image_names?.length) &&
    toImageTitle(template).replace(/@.*/, "")) ||
  template.template_id;

export const templatePath = ({
  kind,
  template_id,
}: Pick<TemplateInfo, "kind" | "template_id">): string => `/ui/${kind}s/${template_id}`;

/** Returns the names of the template's image, or else its source. */
export const imageText = ({
  image_names = [],
  image_info,
}: Pick<TemplateInfo, "image_info" | "image_names">): string =>
  (image_names.length === 0 ? [image_info] : image_names).map(shortenImage).join(", ");

/**
 * The size of a template's files. `artifact_size_bytes` also has the free space that its sandboxes
 * get, which takes no room anywhere. Zero while it is not known.
 */
export const contentBytes = (template: TemplateInfo): number =>
  template.artifact_data_bytes || (template.artifact_disk_bytes ?? 0);

/** Prepares an error message for the middle of a sentence. */
export const failure = (message: string): string =>
  message === "" ? "no reason was recorded" : message.replace(/(?<!\.)\.+$/, "");

/** The default of a template or project for its sandboxes. */
export function sleepText({ sleep_after_s: seconds }: SleepSetting): string {
  if (typeof seconds !== "number") return "no default";
  return seconds === 0 ? "never" : `after ${durationText(seconds)} without use`;
}

/** Explains why a protected item can't be deleted. Undefined if it is not protected. */
export const guardText = ({ protected: isProtected }: { readonly protected: boolean }) =>
  isProtected ? "It is protected from deletion, including retention." : undefined;

/** Formats an error message as a sentence. */
export const sentence = (message: string): string =>
  message === ""
    ? ""
    : `${message.charAt(0).toUpperCase()}${message.slice(1).replace(/(?<!\.)\.+$/, "")}.`;

/* ---- nodes ----------------------------------------------------------------------------------- */

/** Explains the storage mode; blank if everything is normal. */
export const storageMeaning = (storage: NodeFact["storage"]): string =>
  storage.write_error !== undefined
    ? failure(storage.last_error)
    : {
        healthy: "",
        warn: "getting full",
        reject: "no new snapshots",
        delete_only: "only deletions",
        unknown: storage.last_error === "" ? "not measured yet" : failure(storage.last_error),
      }[storage.mode];

/** Free space, with an explanation of the storage mode. */
export function storageText({ storage }: NodeFact): string {
  const free = `${formatSize(storage.free_bytes)} free of ${formatSize(storage.total_bytes)}`;
  const meaning = storageMeaning(storage);
  return meaning === "" ? free : `${free} · ${meaning}`;
}

/* ---- overview -------------------------------------------------------------------------------- */

/** For example `3 ready · 1 running`. States without entries are left out. */
export const countsText = (counts: Readonly<Record<string, number>>): string =>
  Object.entries(counts)
    .filter(([, number]) => number > 0)
    .map(([state, number]) => `${number} ${sentenceCase(state).toLowerCase()}`)
    .join(" · ");

export const sum = (counts: Readonly<Record<string, number>>): number =>
  Object.values(counts).reduce((total, number) => total + number, 0);
