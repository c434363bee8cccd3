/** Requests as people and programs save them: encodings, line ends, levels, mistyped names. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { request } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { ROUTES } from "../../../src/daemon/http/v1/all.ts";
import { openCliShell, type CliShell } from "../../support/cli-shell.ts";

const TPL = "tpl-000000000000000000000001";
const BODY = { source_image_ref: "app:1", writable_layer_size: "1g", labels: { city: "Köln" } };
const text = JSON.stringify(BODY, null, 2).replaceAll("\n", "\r\n");
const utf16 = Buffer.from(`\ufeff${text}`, "utf16le");

let shell: CliShell;
let dir: string;
beforeAll(async () => {
  shell = await openCliShell();
  dir = await mkdtemp(join(tmpdir(), "tc-text-"));
});
afterAll(async () => {
  await shell.close();
  await rm(dir, { recursive: true });
});

const lastRequest = (): unknown =>
  shell.fixture.service.calls.findLast(({ name }) => name === "createFromImage")?.argument;

interface Sent {
  readonly method?: string;
  readonly isChunked?: boolean;
  readonly headers?: Record<string, string>;
}

function send(
  path: string,
  body: string | Buffer,
  { method = "POST", isChunked = false, headers = {} }: Sent = {},
): Promise<{ status: number; text: string }> {
  const bytes = Buffer.from(body);
  const length = isChunked
    ? { "transfer-encoding": "chunked" }
    : { "content-length": bytes.byteLength };
  return new Promise((resolve, reject) => {
    const options = {
      method,
      headers: { "content-type": "application/json", ...length, ...headers },
    };
    const sent = request(`${shell.url}${path}`, options, (response) => {
      const parts: Buffer[] = [];
      response.on("data", (part: Buffer) => parts.push(part));
      response.on("end", () =>
        resolve({ status: response.statusCode ?? 0, text: Buffer.concat(parts).toString() }),
      );
    });
    sent.on("error", reject);
    sent.end(bytes);
  });
}

describe.each([
  ["a body of known length", {}],
  ["a chunked body", { isChunked: true }],
  ["a body with an idempotency key", { headers: { "idempotency-key": "text" } }],
])("%s", (_kind, how) => {
  const key = (name: string): Sent =>
    "headers" in how ? { headers: { "idempotency-key": name } } : how;

  it.each([
    ["UTF-8 with a byte-order mark", Buffer.from(`\ufeff${text}`)],
    ["UTF-16", utf16],
  ])("is read in %s", async (name, bytes) => {
    const { status, text: response } = await send(
      "/v1/templates/from-image",
      bytes,
      key(name.slice(0, 6)),
    );
    expect(status, response).toBe(202);
    const requested = lastRequest();
    expect(requested).toMatchObject({ labels: { city: "Köln" } });
  });

  it.each(["/v1/resolve", `/v1/templates/${TPL}/render`, "/v1/templates/from-image"])(
    "is refused in an encoding that is not marked, by %s",
    async (path) => {
      const sent = await send(path, Buffer.from(text, "latin1"), key("latin"));
      expect(sent.status).toBe(400);
      expect(sent.text).toContain("is not text in UTF-8");
    },
  );
});

describe("JSON with 5,000 levels", () => {
  const deep = `{"x":${"[".repeat(5_000)}${"]".repeat(5_000)}}`;
  const routes = ROUTES.filter(({ spec }) => spec.body !== undefined).map(({ spec }) => [
    spec.method.toUpperCase(),
    spec.path.replaceAll(/\{\w+\}/g, "1"),
  ]);

  it.each(routes)("%s %s returns 400", async (method, path) => {
    const { status, text: response } = await send(path, deep, { method });
    expect(status, response).toBe(400);
    expect(response).toContain("levels");
  });

  it("is refused by the commands, too", async () => {
    const file = join(dir, "deep.json");
    await writeFile(file, deep);
    for (const line of [`tpl create --file ${file}`, `tpl render web --file ${file}`]) {
      expect(await shell.run(line)).toMatchObject({
        code: 2,
        err: expect.stringContaining("levels") as string,
      });
    }
  });
});

describe("variables that no process could have", () => {
  it.each<[string, unknown]>([
    ["/v1/resolve", { containers: [{ envs: [{ key: "", value: "" }] }] }],
    [`/v1/templates/${TPL}/render`, { containers: [{ envs: [{ key: "A", value: "\0" }] }] }],
    ["/v1/sandboxes", { template_id: "web", env: { "A=B": "1" } }],
    ["/v1/sandboxes/sb-1/processes", { command: ["ls"], env: { A: "\0" } }],
  ])("are refused by %s", async (path, body) => {
    const { status, text: response } = await send(path, JSON.stringify(body));
    expect(status, response).toBe(400);
    expect(response).toMatch(/must be a name|NUL/);
  });
});

describe("mistyped names", () => {
  it("of fields and query parameters are recognised", async () => {
    const body = { ...BODY, lables: {}, container_overrides: { resources: { memm: "1g" } } };
    const { text: response } = await send("/v1/templates/from-image", JSON.stringify(body));
    expect(response).toContain("did you mean labels?");
    expect(response).toContain("did you mean mem?");
    const query = await send("/v1/templates?lable=a", "", { method: "GET" });
    expect(query.text).toContain("did you mean label?");
  });

  it.each([
    ["tpl create-from-image --imge app", "--image"],
    ["tpl export web --ouput file", "--output"],
    ["tpl lst", "one of list, ls"],
  ])("in the command line: %s", async (line, meant) => {
    expect(await shell.run(line)).toMatchObject({
      code: 2,
      err: expect.stringContaining(`Did you mean ${meant}?`) as string,
    });
  });

  it("does not hide an option that is missing", async () => {
    const { code, err } = await shell.run("tpl create-from-image --name web");
    expect([code, err]).toEqual([
      2,
      "error: required option '--image <reference>' not specified\n",
    ]);
  });
});

describe("files that commands read", () => {
  it("may have variables and labels, as docker takes them", async () => {
    const variables = join(dir, "variables");
    const labels = join(dir, "labels");
    await writeFile(variables, "\ufeff# for the app\r\nCITY=Köln\r\n\r\nNAME=a=b\r\nUNSET\r\n");
    await writeFile(labels, Buffer.from("\ufeffteam=Süd\r\n", "utf16le"));
    const flags = `--env-file ${variables} --env NAME=c --label-file ${labels} --detach`;
    const ran = await shell.run(`tpl create-from-image --image app --memory 1g ${flags}`);
    expect(ran.code, ran.err).toBe(0);
    const requested = lastRequest();
    expect(requested).toMatchObject({
      labels: { team: "Süd" },
      container_overrides: {
        resources: { mem: "1024Mi" },
        envs: [
          { key: "CITY", value: "Köln" },
          { key: "NAME", value: "a=b" },
          { key: "NAME", value: "c" },
        ],
      },
    });
    await writeFile(labels, "team red\n");
    const refused = await shell.run(`tpl create-from-image --image app --label-file ${labels}`);
    expect(refused.err).toContain("line 1 is not KEY=VALUE");
  });

  it.each<[string, string | Buffer]>([
    ["a byte-order mark and CRLF", "\ufeffgeh3im\r\n"],
    ["UTF-16", Buffer.from("\ufeffgeh3im\r\n", "utf16le")],
  ])("may have a password with %s", async (_how, content) => {
    const file = join(dir, "password");
    await writeFile(file, content);
    const login = `--registry-username anna --registry-password-file ${file}`;
    await shell.run(`tpl create-from-image --image app ${login} --detach`);
    const requested = lastRequest();
    expect(requested).toMatchObject({ registry_password: "geh3im" });
  });
});
