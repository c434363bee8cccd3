// Every kind of object, with its usual number, and how one is created, used, listed and deleted.
import { createHash } from "node:crypto";
import { join } from "node:path";
import { assembleOciLayout } from "../../lib/oci-layout.mjs";
import { until } from "../local-cluster.mjs";

/**
 * @typedef {object} Kind
 * @property {string} name
 * @property {number} usual
 * @property {(side: any) => Promise<unknown>} [prepare] runs once, before the first creation
 * @property {(side: any, number: number) => Promise<any>} [create] its result goes to `use` and `remove`
 * @property {(side: any, object: any) => Promise<unknown>} use
 * @property {string} list a path. Without a limit, the response has all objects of the kind.
 * @property {(side: any, object: any) => Promise<unknown>} [remove]
 */

const PAGE = "limit=10";
const WEBHOOKS_PER_PROJECT = 10;
/** Usual numbers of the objects that the names of images and the snapshots of volumes belong to. */
const [IMAGES, VOLUMES] = [30, 50];

async function writeImage(side, text) {
  const dir = join(side.dir, `image-${text}`);
  /** @type {import("../../lib/oci-layout.mjs").LayerEntry[]} */
  const entries = [{ path: "file", type: "file", content: Buffer.from(text) }];
  await assembleOciLayout(dir, { layers: [{ entries }], tag: "small" });
  return `oci:${dir}:small`;
}

async function createTemplate(side, display_name) {
  const request = { source_image_ref: side.image, writable_layer_size: "64Mi", display_name };
  return side.finish(await side.call("POST", "/v1/templates/from-image", request));
}

/** The node expects each new sandbox to take memory for a few seconds. */
const startSandbox = (side, name) =>
  until("memory for a sandbox", () =>
    side
      .call("POST", "/v1/sandboxes", { template_id: side.templateId, node: "n0", name })
      .catch((error) => {
        if (error.code !== "no_capacity") throw error;
      }),
  );

/** Each project has a limit of webhooks. These projects own nothing, so no event is sent. */
async function createWebhookOwner(side, number) {
  const project = `hooks-${number}`;
  await side.call("POST", "/v1/projects", { name: project });
  return (await side.call("POST", "/v1/tokens", { role: "write", project })).token;
}

/** A kind whose objects have their names in their paths. @returns {Kind} */
const named = (name, path, usual, fields = {}) => ({
  name,
  usual,
  create: (side, number) => side.call("POST", path, { name: `n${number}`, ...fields }),
  use: (side, object) => side.call("GET", `${path}/${object.name}`),
  list: path,
  remove: (side, object) => side.call("DELETE", `${path}/${object.name}`),
});

const removeTemplate = (side, { template_id }) =>
  side.call("DELETE", `/v1/templates/${template_id}`);

/** @type {Kind[]} */
const WITHOUT_GUESTS = [
  {
    name: "template",
    usual: 50,
    async prepare(side) {
      side.image = await writeImage(side, "shared");
      side.templateId = (await createTemplate(side, "base")).template_id;
    },
    create: (side, number) => createTemplate(side, `template-${number}`),
    use: (side, { template_id }) => side.call("POST", "/v1/resolve", { template_id }),
    list: `/v1/templates?${PAGE}`,
    remove: removeTemplate,
  },
  {
    name: "snapshot",
    usual: 50,
    prepare: async (side) => (side.origin = await startSandbox(side, "origin")),
    // A sandbox takes one snapshot at a time.
    create: (side, number) =>
      (side.lastSnapshot = Promise.resolve(side.lastSnapshot).then(() =>
        side.call("POST", "/v1/sandboxes/origin/snapshots", { display_name: `s${number}` }),
      )),
    use: (side, { snapshot_id }) => side.call("GET", `/v1/snapshots/${snapshot_id}`),
    list: `/v1/snapshots?${PAGE}`,
    remove: (side, { snapshot_id }) => side.call("DELETE", `/v1/snapshots/${snapshot_id}`),
  },
  {
    // The templates and snapshots have made them. Only the daemon deletes jobs.
    name: "job",
    usual: 100,
    use: (side) => side.call("GET", `/v1/jobs?${PAGE}&template_id=${side.templateId}`),
    list: `/v1/jobs?${PAGE}`,
  },
  {
    name: "sandbox",
    usual: 100,
    create: (side, number) => startSandbox(side, `box-${number}`),
    use: (side, { name }) => side.call("GET", `/v1/sandboxes/${name}`),
    list: `/v1/sandboxes?${PAGE}`,
    remove: (side, { name }) => side.call("DELETE", `/v1/sandboxes/${name}`),
  },
  {
    name: "tag",
    usual: 200,
    create: (side, number) =>
      side.call("PUT", `/v1/tags/app:${number}`, { template_id: side.templateId }),
    use: (side, { name }) => side.call("POST", "/v1/resolve", { template_id: name }),
    list: `/v1/tags?${PAGE}`,
    remove: (side, { name }) => side.call("DELETE", `/v1/tags/${name}`),
  },
  {
    name: "token",
    usual: 300,
    create: (side) => side.call("POST", "/v1/tokens", { role: "use", ttl_seconds: 3_600 }),
    // The first use, which is stored.
    use: (side, { token }) => side.call("GET", "/v1/caller", undefined, token),
    list: "/v1/tokens",
    remove: (side, { name }) => side.call("DELETE", `/v1/tokens/${name}`),
  },
  named("project", "/v1/projects", 150),
  named("network", "/v1/networks", 200),
  named("secret", "/v1/secrets", 90, { value: "a-secret-value", hosts: ["api.invalid"] }),
  {
    name: "webhook",
    usual: 50,
    prepare: async (side) => (side.webhookOwners = []),
    async create(side, number) {
      const owner = Math.floor(number / WEBHOOKS_PER_PROJECT);
      const token = await (side.webhookOwners[owner] ??= createWebhookOwner(side, owner));
      const request = { name: `hook-${number}`, url: "https://hooks.invalid/" };
      return { ...(await side.call("POST", "/v1/webhooks", request, token)), token };
    },
    use: (side, { name, token }) => side.call("GET", `/v1/webhooks/${name}`, undefined, token),
    list: "/v1/webhooks",
    remove: (side, { name, token }) =>
      side.call("DELETE", `/v1/webhooks/${name}`, undefined, token),
  },
];

const toImagePath = (name) => `/v1/images?name=${encodeURIComponent(name)}`;

/** The driver `rootfs` has neither volumes nor on-demand images. @type {Kind[]} */
const OF_QEMU = [
  {
    name: "image",
    usual: IMAGES,
    prepare: async (side) => (side.images = []),
    async create(side, number) {
      const image = await writeImage(side, `${number}`);
      const job = await side.finish(await side.call("POST", "/v1/images/template", { image }));
      if (number < side.factor * IMAGES) side.images.push(job.template_id);
      return { image, template_id: job.template_id };
    },
    use: (side, { image }) => side.call("POST", "/v1/images/template", { image }),
    list: "/v1/images",
    remove: removeTemplate,
  },
  {
    name: "image name",
    usual: 150,
    async create(side, number) {
      const name = `registry.invalid/app:${number}`;
      const image = side.images[number % side.images.length];
      await side.call("PUT", "/v1/images", { name, image });
      return name;
    },
    use: (side, name) => side.call("GET", toImagePath(name)),
    list: "/v1/images",
    remove: (side, name) => side.call("DELETE", toImagePath(name)),
  },
  {
    name: "build",
    usual: 30,
    async create(side, number) {
      const steps = [{ type: "env", values: [["NUMBER", `${number}`]] }];
      const request = { as_image: true, stages: [{ template: side.images[0], steps }] };
      const job = await side.finish(await side.call("POST", "/v1/templates/build", request));
      return { request, template_id: job.template_id };
    },
    // The same build again, which finds its earlier result.
    use: (side, { request }) => side.call("POST", "/v1/templates/build", request),
    list: `/v1/jobs?${PAGE}`,
    remove: removeTemplate,
  },
  {
    name: "upload",
    usual: 50,
    async create(side, number) {
      const bytes = Buffer.from(`upload ${number}`);
      const path = `/v1/uploads/${createHash("sha256").update(bytes).digest("hex")}`;
      await side.call("PUT", path, bytes);
      return path;
    },
    use: (side, path) => side.call("GET", path),
    list: "/v1/uploads",
    remove: (side, path) => side.call("DELETE", path),
  },
  named("volume", "/v1/volumes", VOLUMES, { size_bytes: 64 * 2 ** 20, node: "n0" }),
  {
    name: "volume snapshot",
    usual: 25,
    async create(side, number) {
      const path = `/v1/volumes/n${number % (side.factor * VOLUMES)}/snapshots`;
      return { path, ...(await side.call("POST", path, { name: `s${number}` })) };
    },
    use: (side, { path }) => side.call("GET", path),
    list: "/v1/volumes",
    remove: (side, { path, name }) => side.call("DELETE", `${path}/${name}`),
  },
];

export const GROUPS = {
  records: { flags: [], kinds: WITHOUT_GUESTS },
  disks: { flags: ["--driver", "qemu", "--sandbox-pool-size", "0"], kinds: OF_QEMU },
};
