/** Requests to the three HTTP APIs, and their way into records. */
import { translated } from "../../../src/cli/cubemastercli/request-file.ts";
import {
  readArtifact,
  toImageRequest,
  notesOn,
  readOldRequest,
} from "../../../src/cli/import-cubesandbox/request.ts";
import { parseBody } from "../../../src/daemon/http/kit/body.ts";
import { toBuildRequest, startBuildSchema } from "../../../src/daemon/http/e2b/build-request.ts";
import {
  assertBuild,
  buildTemplateSchema,
  createFromImageSchema,
  createWebhookSchema,
  toGuestSpec,
  neededStages,
  normalizeFromImage,
  sandboxRequestSchema,
} from "../../../src/domain/index.ts";
import { ALL_INPUTS, joinRequest, splitRequest } from "../../../src/ui/models/image-request.ts";
import { readFields } from "../../../src/ui/models/inputs.ts";
import { apiCalls } from "../../support/api-calls.ts";
import { httpFixture } from "../../support/http-app.ts";
import { driverFields } from "../../support/node-capabilities.ts";
import { generateExamples } from "../examples.ts";
import { codes, parseJson, mapValues, shortText, type Parser, type Target } from "../target.ts";
import { FORM_TYPE, part } from "./http.ts";

const TEMPLATE = "tpl-000000000000000000000001";
const IMAGE = { source_image_ref: "a.test/web:1", writable_layer_size: "1Gi" };
const CONTAINER = {
  command: ["sh"],
  envs: [{ key: "A", value: "b" }],
  resources: { cpu: "1", mem: "1Gi" },
  security_context: { run_as_user: { value: 1 }, run_as_group: 2 },
  probe: { probe_handler: { http_get: { port: 80, path: "/", scheme: "HTTP" } }, period_ms: 500 },
};
const CUBE = {
  requestID: "r",
  exposed_ports: [80],
  cubevs_context: { denyOut: ["192.0.2.0/24"] },
  annotations: { "cube.master.rootfs.artifact.size_bytes": "1" },
  volumes: [{ name: "v", volume_source: { empty_dir: { size_limit: "1Gi" } } }],
  containers: [{ image: { image: "rfs-1" }, ...CONTAINER }],
};
const OTHER_BODIES = {
  "POST /cube/template/from-image": { requestID: "r", ...IMAGE, container_overrides: CONTAINER },
  "POST /cube/template": CUBE,
  "POST /cube/template/redo": { requestID: "r", template_id: TEMPLATE, failed_only: true },
  "POST /cube/snapshot": { request_id: "r", sandbox_id: "sb-1", display_name: "a" },
  "POST /e2b/templates": {
    image: "web",
    writableLayerSize: "1Gi",
    cpu: 1_000,
    memory: 512,
    env: ["A=b"],
  },
  "POST /e2b/sandboxes": {
    templateID: TEMPLATE,
    timeout: 60,
    metadata: { a: "b" },
    envVars: { C: "d" },
    network: { denyOut: ["0.0.0.0/0"] },
  },
};
const OTHER_ADDRESSES = [
  "GET /e2b/v2/sandboxes?metadata=a%3Db&state=running&limit=2",
  "GET /e2b/templates/aliases/web",
  `GET /cube/template?template_id=${TEMPLATE}&include_request=true`,
  "GET /cube/snapshot?limit=2&status=READY",
];
const HEADERS = { host: "localhost", "content-type": "application/json" };
const HEADER_SAMPLES = {
  ...HEADERS,
  origin: "http://localhost",
  "idempotency-key": "key-12345678",
  "x-request-id": "r-1",
  prefer: "respond-async",
};

/** Without guests, the routes of E2B are not served. */
const GUESTS = { guests: { tokens: () => ({}), readConfig: () => ({ env: [] }) } as never };

/** Its node has the QEMU driver, because other drivers refuse network rules. */
function createFixture() {
  const fixture = httpFixture(GUESTS);
  const { nodes } = fixture.deps.services;
  const get = nodes.get.bind(nodes);
  Object.assign(nodes, { get: (id: string) => ({ ...get(id), ...driverFields("qemu") }) });
  return fixture;
}

/** Calls the real application in this thread. The service behind it only records calls. */
function createRequester() {
  let fixture = createFixture();
  let requested = 0;
  return async (method: string, path: string, body?: Buffer, headers = {}) => {
    // The fixture records every call.
    if (++requested % 1_000 === 0) fixture = createFixture();
    const options = { method, body, headers: { ...HEADERS, ...headers } };
    const response = await fixture.app.fetch(
      new Request(`http://localhost/${path.slice(1)}`, options),
    );
    const text = await response.text();
    const failure = fixture.logs.splice(0).find(({ level }) => level === "error");
    if (failure !== undefined) throw failure.fields["error"];
    if (response.status === 500) throw new Error(text);
    const isRefused = [400, 403, 405, 415, 421, 422].includes(response.status);
    return isRefused || /"ret_code":130400|"not_found"/.test(text) ? undefined : response.status;
  };
}

export const api: Target = () => {
  const request = createRequester();
  const bodies: Record<string, object> = { ...OTHER_BODIES };
  const addresses = [...OTHER_ADDRESSES];
  for (const { method, url, query, body, isEndless } of apiCalls("web")) {
    // These need a guest, a file, or a part that the fixture lacks.
    if (
      isEndless === true ||
      /files|processes|signal|\/(top|main|config|folder|lease|volume-server)$|wait|import|backup|restore|webhooks|debug|bucket/.test(
        url,
      )
    )
      continue;
    const line = `${method} ${url.replace("{id}", TEMPLATE).replaceAll(/\{\w+\}/g, "web")}`;
    if (query) addresses.push(`${line}?${new URLSearchParams(query as never).toString()}`);
    if (typeof body === "object")
      bodies[line] ??= Buffer.from(JSON.stringify(body).replaceAll("$", ""));
  }
  const parsers: Record<string, Parser> = {};
  for (const [line, body] of Object.entries(bodies)) {
    const [method = "", path = ""] = line.split(" ");
    parsers[line] = { samples: [body], read: ({ bytes }) => request(method, path, bytes) };
  }
  for (const line of addresses) {
    const [method = "", path = ""] = line.split(" ");
    parsers[line] = shortText((text) => request(method, text), [path]);
  }
  const withHeader = (name: string) => (text: string) =>
    // Node.js refuses control characters before the application sees them.
    request("POST", "/v1/compat/rescan", Buffer.from("{}"), {
      [name]: text.replaceAll(/[^ -~]/g, "ü"),
    });
  return {
    ...parsers,
    form: {
      samples: [
        `${part('name="request"', JSON.stringify({ requestID: "r", ...IMAGE }))}--cut--\r\n`,
      ],
      read: ({ bytes }) =>
        request("POST", "/cube/template/from-image", bytes, { "content-type": FORM_TYPE }),
    },
    ...mapValues(HEADER_SAMPLES, (value, name) => shortText(withHeader(name), [value])),
  };
};

const body = (samples: Parser["samples"], read: (text: string) => unknown): Parser => ({
  samples,
  read: ({ text }) => read(text),
  refuses: codes("invalid_request"),
});

const FORM = "web|1Gi|name|user|secret|80, 81|80|/|1000|1Gi|sh\n-c|a b|A=b\nC=d|a=b";
const E2B_STEPS = ["RUN true root", "ENV A b", "WORKDIR /a", "USER b", "COPY a /b root 0755"]
  .map((line) => line.split(" "))
  .map(([type, ...args]) => ({ type, args, filesHash: "ab".repeat(32) }));

export const requests: Target = () => ({
  image: body(
    [
      {
        ...IMAGE,
        exposed_ports: [80],
        labels: { a: "b" },
        cube_network_config: { deny_out: ["::/0"] },
      },
    ],
    (text) => normalizeFromImage(parseBody(text, createFromImageSchema)),
  ),
  sandbox: body(generateExamples(sandboxRequestSchema), (text) =>
    toGuestSpec(parseBody(text, sandboxRequestSchema)),
  ),
  build: body([toBuildRequest({ fromImage: "web", steps: E2B_STEPS as never })], (text) => {
    const request = parseBody(text, buildTemplateSchema);
    assertBuild(request);
    return neededStages(request);
  }),
  "E2B's build": body(
    [{ fromImage: "web", steps: E2B_STEPS, startCmd: "a", readyCmd: "b" }],
    (text) => toBuildRequest(parseBody(text, startBuildSchema)),
  ),
  "CubeSandbox's template": body([CUBE], (text) => {
    const old = readOldRequest(parseJson(text));
    const image = { reference: "web", digest: "" };
    return (
      old && [translated(old), readArtifact(old), notesOn(old), toImageRequest(old, image, "1")]
    );
  }),
  webhook: body(
    [
      {
        name: "ci",
        url: "https://a.test:1/b?c",
        events: ["sandbox.*"],
        secret: `whsec_${"A".repeat(32)}`,
      },
    ],
    (text) => new URL(parseBody(text, createWebhookSchema).url),
  ),
  form: body([FORM], (text) => {
    const typed = text.split("|");
    const values = Object.fromEntries(ALL_INPUTS.map(({ name }, at) => [name, typed[at]]));
    const request = JSON.stringify(joinRequest(readFields(ALL_INPUTS, values)));
    return splitRequest(parseBody(request, createFromImageSchema));
  }),
});
