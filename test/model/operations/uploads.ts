/** Operations on the archives from which builds copy files. */
import { createHash } from "node:crypto";
import { makeTar } from "../../../scripts/lib/oci-layout.mjs";
import { toUploadName } from "../../../src/daemon/http/e2b/build-request.ts";
import { toChecksum } from "../guests.ts";
import { NODES, OWNERS, qualify, remove, type Upload } from "../model.ts";
import { isSdkRoute, operationsOn, type Action, type Operation } from "../operation.ts";
import { SMALL_FILES_MIB } from "../space.ts";

const MAX_UPLOADS = 3;
export const UPLOADED_FILE = "file";

export const onUpload = operationsOn("uploads", "upload_not_found");
export const toHash = ({ id }: Upload): string => id.split("/").at(-1) ?? "";

const upload: Operation = {
  name: "upload",
  weight: 4,
  routes: ["PUT /v1/uploads/{sha256}", "PUT /e2b/uploads/{node}"],
  plan({ model, dice, route, node, newKey: key }): Action<string> | undefined {
    if (Object.keys(model.uploads).length >= MAX_UPLOADS) return undefined;
    const project = dice.pick(OWNERS);
    return {
      caller: project,
      detail: key,
      changes: [key],
      need: { nodes: NODES, mib: 3 * SMALL_FILES_MIB, isOptional: true, project },
      async send(api) {
        const body = await makeTar([{ path: UPLOADED_FILE, type: "file", content: key }]);
        const archive = { body, type: "application/x-tar" };
        const hash = createHash("sha256").update(body).digest("hex");
        if (!isSdkRoute(route)) {
          await api.send(route, { params: [hash], ...archive });
          return hash;
        }
        const { url } = await api.get("/e2b/templates/{id}/files/{hash}", key, hash);
        const query = Object.fromEntries(new URL(String(url)).searchParams);
        await api.send(route, { params: [node], query, ...archive });
        return toUploadName(hash);
      },
      refusals: () => [],
      apply(now, hash) {
        now.uploads[key] = { key, id: qualify(project, hash), project, content: toChecksum(key) };
      },
    };
  },
};

export const deleteUpload = onUpload({
  name: "delete upload",
  weight: 2,
  routes: ["DELETE /v1/uploads/{sha256}"],
  caller: "owner",
  isRepeatable: true,
  plan: (archive) => ({
    params: [toHash(archive)],
    apply: ({ key }, model) => remove(model.uploads, key),
  }),
});

export const UPLOAD_OPERATIONS = [upload, deleteUpload];
