/** Debian's HTTPS clients trust the proxy, and use a secret. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, expect, test } from "vitest";
import { assembleClientsImage } from "../../scripts/lib/clients-image.mjs";
import { buildExecutable } from "../support/build.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { VALUE, openSecretServer } from "../support/secret-server.ts";
import { openSmallInternet } from "../support/small-internet.ts";
import { scaled } from "../support/time-scale.ts";

const HOST = "api.example.test";
const CURL = `curl -sS -H "Authorization: $KEY"`;
const dir = mkdtempSync(join(tmpdir(), "tc-secret-clients-"));
const web = await openSecretServer();

const { namespace, close } = await openSmallInternet({ 443: web.server });
const env = { TEMPLATECENTER_REGISTRY_CA_FILE: join(dir, "ca.pem") };
let daemon: TestDaemon;

async function run(line: string, ...last: string[]): Promise<string> {
  const words = [
    await buildExecutable(),
    "--data-dir",
    daemon.dataDir,
    ...line.split(" "),
    ...last,
  ];
  return (await execa(process.execPath, words, { input: VALUE, all: true })).all;
}
const sh = (script: string) => run("exec one sh -c", script);

beforeAll(async () => {
  const image = await assembleClientsImage();
  writeFileSync(env.TEMPLATECENTER_REGISTRY_CA_FILE, web.authority.certificate);
  ({ daemon } = await startWebDaemon([], { namespace, env }));
  await run(`secret create KEY --host ${HOST}`);
  await run(`run -d --cpus 1 -m 512m --name one --secret KEY ${image}`);
  web.handlers.set("/a.B/C", (request, response) => {
    response.setHeader("content-type", "application/grpc");
    response.addTrailers({ "grpc-status": "0" });
    request.pipe(response);
  });
  web.handlers.set("/info/refs?service=git-upload-pack", ({ headers }, response) =>
    response.writeHead(headers.authorization ? 200 : 401, { "www-authenticate": "Basic" }).end(),
  );
}, scaled(900_000));
afterAll(async () => {
  await daemon.remove();
  close();
  rmSync(dir, { recursive: true });
});

test.each([
  ["curl", `${CURL} https://${HOST}`],
  ["curl without the variables", `env -i ${CURL} --http1.1 https://${HOST}`],
  ["git", `git ls-remote https://me:$KEY@${HOST}`],
  ["apt", `/usr/lib/apt/apt-helper download-file https://me:$KEY@${HOST}/file /tmp/file`],
  [
    "Node.js",
    `node -e "https.get('https://${HOST}', { headers: { authorization: '$KEY' } }, (one) => one.resume())"`,
  ],
  [
    "Python",
    `python3.13 -c "from urllib.request import *; urlopen(Request('https://${HOST}', headers={'Authorization': '$KEY'}))"`,
  ],
  [
    "requests",
    `python3 -c "import requests; requests.get('https://${HOST}', auth=('me', '$KEY'))"`,
  ],
  [
    "gRPC",
    `python3 -c "import grpc; c = grpc.secure_channel('${HOST}', grpc.ssl_channel_credentials()); assert list(c.stream_stream('/a.B/C')(iter([b'1', b'2']), metadata=[('authorization', '$KEY')])) == [b'1', b'2']"`,
  ],
  ["Go", `rclone copyurl --stdout --header "Authorization: $KEY" https://${HOST}`],
])("%s trusts the proxy, and sends the value", async (_name, script) => {
  web.seen.length = 0;
  expect(await sh(script)).not.toContain(VALUE);
  expect([VALUE, `Basic ${btoa(`me:${VALUE}`)}`]).toContain(web.lastAuthorization());
});
