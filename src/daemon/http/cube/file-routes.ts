/** Routes for files: root filesystems, and the CA that guests trust. */
import { AppError } from "../../../domain/index.ts";
import { API_HEADERS } from "../kit/response.ts";
import { param } from "../kit/route.ts";
import { sendArtifact } from "../v1/artifacts.ts";
import { queryParam, required } from "./body.ts";
import type { CubeRoute } from "./route.ts";

const download: CubeRoute = {
  method: "get",
  path: "/cube/template/artifact/download",
  // The handler requires the artifact's download token, or the role write.
  role: "open",
  target: "artifact",
  ownership: "none",
  isFile: true,
  handle(deps, c) {
    const id = required(queryParam(c, "artifact_id"), "artifact_id");
    return sendArtifact(deps, c, { id, token: queryParam(c, "token") });
  },
};

const ca: CubeRoute = {
  method: "get",
  path: "/cube/ca/{filename}",
  // A certificate is no secret, and hosts have no token.
  role: "open",
  target: "local",
  ownership: "none",
  isFile: true,
  async handle({ egressCa }, c) {
    const name = param(c, "filename");
    const found = await egressCa?.();
    if (found?.name !== name) {
      throw new AppError("not_found", `there is no CA file ${JSON.stringify(name)}`);
    }
    const headers = { ...API_HEADERS, "content-type": "application/x-x509-ca-cert" };
    return new Response(found.pem, { headers });
  },
};

export const fileRoutes: readonly CubeRoute[] = [download, ca];
