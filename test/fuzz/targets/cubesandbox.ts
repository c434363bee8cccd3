/** The address and the responses of the service in `import cubesandbox`. */
import assert from "node:assert/strict";
import { Response } from "undici";
import type { Client } from "../../../src/client/api/client.ts";
import { planFor, toRebuildRequest } from "../../../src/cli/import-cubesandbox/plan.ts";
import { toSandboxRequest } from "../../../src/cli/import-cubesandbox/request.ts";
import { openCubeService, serviceAddress } from "../../../src/cli/import-cubesandbox/service.ts";
import { AppError } from "../../../src/domain/index.ts";
import { toBytes, codes, mapValues, shortText, type Target } from "../target.ts";

const HEX = "ab".repeat(32);
const ARTIFACT = "cube.master.rootfs.artifact";
const ret = { ret_code: 200, ret_msg: "success" };
const LISTED = { template_id: "tpl-a", status: "READY", image_info: "a.test/b:1", job_id: "j" };
const REQUEST = {
  annotations: { [`${ARTIFACT}.id`]: "rfs-a", "com.exposed_ports": "80:81" },
  volumes: [{ name: "cube_rootfs_rw", volume_source: { empty_dir: { size_limit: "1Gi" } } }],
  containers: [
    {
      image: { annotations: { [`${ARTIFACT}.size_bytes`]: "4096", [`${ARTIFACT}.token`]: "t" } },
      envs: [{ key: "A", value: "b" }],
      security_context: { run_as_user: { value: 1 } },
      probe: { probe_handler: { tcp_socket: { port: 80 } }, timeout_seconds: 3 },
    },
  ],
};
const FILE = { source_image_digest: `b@sha256:${HEX}`, ext4_sha256: HEX, ext4_size_bytes: 4_096 };
const RESPONSES = {
  list: { ret, data: [LISTED] },
  template: { ret, ...LISTED, create_request: REQUEST },
  "from-image": { ret, job: { operation: "CREATE" } },
  "rootfs-artifact": { ret, job: { artifact: FILE } },
  download: { ret: { ret_code: 130_404, ret_msg: "no such file" } },
};
const OWN = { id: "rfs-b", digest: `sha256:${HEX}`, fingerprint: HEX, sizeBytes: 4_096 };

/** A daemon without templates. */
const client = {
  call: (route: string) =>
    route === "GET /v1/templates"
      ? Promise.resolve({ items: [] })
      : Promise.reject(new AppError("template_not_found")),
} as unknown as Client;

/** Opens a service that runs in this thread. */
const open = (respond: (url: URL) => Response) =>
  openCubeService("a.test", new AbortController().signal, async (url) =>
    respond(new URL(new Request(url).url)),
  );

async function planFirst(respond: (url: URL) => Response): Promise<unknown> {
  const service = open(respond);
  const [first] = await service.templates();
  const { signal } = new AbortController();
  const plan = first && (await planFor({ client, service, rebuild: true, signal }, first, true));
  if (plan === undefined || !("found" in plan)) return undefined;
  const { found } = plan;
  return [toRebuildRequest(found), toSandboxRequest(found.request, found.templateId, OWN)];
}

export const cubesandbox: Target = () => ({
  ...mapValues(RESPONSES, (sample, changed) => ({
    samples: [sample],
    refuses: codes("config_invalid", "fetch_failed", "template_not_found"),
    read: ({ bytes }) =>
      planFirst(({ pathname, search }) => {
        const name =
          search === "" ? "list" : (pathname.split("/").at(-1) as keyof typeof RESPONSES);
        return new Response(name === changed ? bytes : toBytes(RESPONSES[name]));
      }),
  })),
  range: shortText(
    async (text) => {
      const range = text.replaceAll(/[^ -~]/g, "ü");
      const headers = { "content-type": "application/octet-stream", "content-range": range };
      const service = open(() => new Response("bytes", { status: 206, headers }));
      const { signal } = new AbortController();
      const { start } = await service.download({ id: "rfs-a", token: "t" }, 10, signal);
      assert.ok(start >= 0);
      return start || undefined;
    },
    ["bytes 10-14/15"],
  ),
  address: shortText(
    (text) => assert.ok(URL.canParse(serviceAddress(text).base)) ?? true,
    ["https://user:p%40ss@a.test:8089/b/cube/", "[::1]"],
    codes("invalid_request"),
  ),
});
