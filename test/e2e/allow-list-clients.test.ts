/** Debian's programs in a sandbox that may reach only one domain. */
import { spawn } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer as createHttpsServer } from "node:https";
import { createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { execa } from "execa";
import { afterAll, beforeAll, expect, test } from "vitest";
import { WebSocketServer } from "ws";
import { unpackSshServer } from "../../scripts/lib/ssh-server.mjs";
import { buildExecutable } from "../support/build.ts";
import { makePair } from "../support/certificates.ts";
import { scaled } from "../support/time-scale.ts";
import { ALLOWED, OTHER, RULES, useAllowListNode } from "./setup/allow-list-node.ts";
import {
  NPM_INSTALL,
  assembleManagersImage,
  installWithApt,
  pack,
  servePackages,
} from "./setup/company-packages.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-allow-list-"));
const executable = await buildExecutable();
const sha256 = (bytes: Buffer) => createHash("sha256").update(bytes).digest("hex");

function serveByProgram(socket: Socket, program: string, args: string[]): void {
  const { stdin, stdout } = spawn(program, args, { stdio: ["pipe", "pipe", "ignore"] });
  stdout
    .pipe(socket.on("error", () => stdin.end()))
    .pipe(stdin.on("error", () => socket.destroy()));
}

/** The host needs no sshd and no account, because the guest's sshd serves the connection. */
function serveSsh(socket: Socket): void {
  const command = "exec -i box /usr/sbin/sshd -i -f /dev/null -h /root/.ssh/id_ed25519".split(" ");
  serveByProgram(socket, process.execPath, [executable, "--data-dir", daemon.dataDir, ...command]);
}

function serveTlsOrSsh(socket: Socket): void {
  if (socket.localAddress === "11.0.0.2") serveSsh(socket);
  else web.server.emit("connection", socket);
}

const { web, plain, daemon, run, sh, listHosts } = await useAllowListNode({
  22: createServer(serveSsh),
  443: createServer(serveTlsOrSsh),
  // No client offers a key of this curve at first, so the server asks for a second hello.
  8443: createHttpsServer({ ...makePair(ALLOWED), ecdhCurve: "secp521r1" }, (_request, response) =>
    response.end("retried"),
  ),
  9418: createServer((socket) =>
    serveByProgram(socket, "git", ["daemon", "--inetd", "--export-all", `--base-path=${dir}`]),
  ),
});

beforeAll(async () => {
  const packages = unpackSshServer();
  const files = "usr/*bin/ssh* usr/lib/openssh usr/lib/*/libwrap* usr/lib/*/libwtmpdb*";
  const { stdout } = await execa("sh", ["-c", `echo ${files}`], { cwd: packages });
  await assembleManagersImage(join(dir, "image"), await pack("-C", packages, ...stdout.split(" ")));
  await servePackages(web, dir);
  await execa("git", ["init", "--bare", join(dir, "empty.git")]);
  expect(await run(`run -d --cpus 1 -m 512m --name box ${RULES} oci:${dir}/image`)).toContain(
    "sb-",
  );
  const setup = `echo '${web.authority.certificate}' | tee /ca.pem >/etc/ssl/certs/ca-certificates.crt
    echo sshd:x:999:999::/run/sshd:/bin/false >>/etc/passwd; mkdir -p /run/sshd /root/.ssh; cd /root/.ssh
    ssh-keygen -q -t ed25519 -N '' -f id_ed25519; cp id_ed25519.pub authorized_keys`;
  expect(await sh(setup)).toBe("");
}, scaled(900_000));
afterAll(() => rmSync(dir, { recursive: true }));

const SSH = "ssh -oStrictHostKeyChecking=no -oBatchMode=yes";

test.each([
  ["apt", installWithApt("http"), "hello from apt"],
  ["npm", `export NODE_EXTRA_CA_CERTS=/ca.pem; ${NPM_INSTALL}`, "hello from npm"],
  ["git by HTTPS", `git ls-remote https://${ALLOWED}/repository`, "refs/heads/main"],
  ["git's own protocol", `git clone git://${ALLOWED}/empty.git`, "cloned an empty repository"],
  ["ssh", `${SSH} ${ALLOWED} echo logged in`, "logged in"],
  ["ssh on port 443", `${SSH} -p 443 chain.example.test echo logged in`, "logged in"],
  ["TLS 1.2", `curl -sS --tls-max 1.2 https://${ALLOWED}`, "got undefined"],
  ["an offer of h2c", `curl -sS --http2 ${ALLOWED} ${ALLOWED}`, "got undefined\ngot undefined"],
])("%s works", async (_name, script, expected) => {
  expect(await sh(script)).toContain(expected);
});

test("a server can ask for a second hello", async () => {
  const output = await sh(`curl -skv https://${ALLOWED}:8443`);
  expect(output.match(/Client hello/g)).toHaveLength(2);
  expect(output).toContain("retried");
});

test("curl reports the refusal of another name, and of no name", async () => {
  for (const target of [`--connect-to ::${ALLOWED}: https://${OTHER}`, "https://11.0.0.1"])
    expect(await sh(`curl -sSk ${target}`)).toContain("alert access denied");
  expect(listHosts()).toEqual([]);
});

test("a WebSocket carries messages both ways", async () => {
  const server = new WebSocketServer({ server: plain }).on("connection", (socket) =>
    socket.on("message", (data: Buffer) => socket.send(data.toString().toUpperCase())),
  );
  const script = `const socket = new WebSocket("ws://${ALLOWED}");
    socket.onopen = () => socket.send("echo");
    socket.onmessage = ({ data }) => { console.log(data); process.exit(); };`;
  expect(await run("exec box node --experimental-websocket -e", script)).toContain("ECHO");
  server.close();
});

test.each(["http", "https"])("large downloads and uploads by %s are intact", async (scheme) => {
  const data = randomBytes(24 << 20);
  web.handlers.set("/large", (_request, response) => response.end(data));
  web.handlers.set("/sum", (request, response) => {
    void buffer(request).then((body) => response.end(sha256(body)));
  });
  const url = `${scheme}://${ALLOWED}`;
  // The second upload has no known length, and uses the connection of the first.
  const script = `curl -sSo /large ${url}/large && cat /large | curl -sS -T /large ${url}/sum -T - ${url}/sum`;
  expect(await sh(script)).toBe(sha256(data).repeat(2));
});
