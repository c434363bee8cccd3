/** Names and short texts of templates. Pure. */
import { shortenImage, toImageTitle } from "../../domain/core.ts";
import { type SleepSetting, type TemplateInfo, durationText } from "../../domain/index.ts";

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

/** Formats an error message as a sentence. */
export const sentence = (message: string): string =>
  message === ""
    ? ""
    : `${message.charAt(0).toUpperCase()}${message.slice(1).replace(/(?<!\.)\.+$/, "")}.`;
