/** Looks up the names that docker's clients have given to images. */
import { isAppError } from "../../domain/core.ts";
import type { Client } from "./client.ts";

/** The role `read` sees templates, but has no images. */
const WITHOUT_IMAGE = ["image_not_found", "invalid_image_reference", "forbidden"];

async function listImages(client: Client, name?: string) {
  try {
    return (await client.call("GET /v1/images", { query: { name } })).items;
  } catch (error) {
    if (isAppError(error) && WITHOUT_IMAGE.includes(error.code)) return [];
    throw error;
  }
}

/** Returns the id of the image's template. */
export const findImageId = async (client: Client, name: string): Promise<string | undefined> =>
  name === "" ? undefined : (await listImages(client, name))[0]?.template_id;

/** By the id of the image's template. */
export type ImageNames = ReadonlyMap<string, readonly string[]>;

export const fetchImageNames = async (client: Client): Promise<ImageNames> =>
  new Map((await listImages(client)).map(({ template_id, names }) => [template_id, names]));
