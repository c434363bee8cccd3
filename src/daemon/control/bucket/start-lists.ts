/** Keeps start lists in the bucket, for starts at which no holder has the list. */
import { startListSchema, type StartList, type StartListKey } from "../../../domain/index.ts";
import type { EncryptedBucket } from "./encrypted-bucket.ts";
import { STARTS } from "./layout.ts";

export function createBucketStartLists(bucket: EncryptedBucket) {
  const toName = async ({ digest, project }: StartListKey): Promise<string> => {
    const key = await bucket.connect();
    return `${STARTS}${key.hide(digest)}/${key.hide(`${digest} ${project}`)}`;
  };
  return {
    read: async (key: StartListKey) => bucket.getJson(await toName(key), startListSchema),
    write: async (key: StartListKey, list: StartList) => bucket.putJson(await toName(key), list),
  };
}
