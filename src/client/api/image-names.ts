/** Looks up the names of images. */
import { isAppError } from "../../domain/core.ts";
import type { Client } from "./client.ts";

/** The role `read` sees templates, but has no images. */
const WITHOUT_IMAGE = ["image_not_found", "invalid_image_reference", "forbidden"];

/** Returns the id of the image's template. */
export async function findImageId(client: Client, name: string): Promise<string | undefined> {
  if (name === "") return undefined;
  try {
    return (await client.call("GET /v1/images", { query: { name } })).items[0]?.template_id;
  } catch (error) {
    if (isAppError(error) && WITHOUT_IMAGE.includes(error.code)) return undefined;
    throw error;
  }
}
