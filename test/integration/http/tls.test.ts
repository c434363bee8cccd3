/** HTTPS: both versions of HTTP, renewed certificates, and files that cannot be used. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { connect as connectHttp2 } from "node:http2";
import { request } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { connect, type DetailedPeerCertificate } from "node:tls";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { readCertificate, watchCertificate } from "../../../src/daemon/host/tls-certificate.ts";
import type { Gateway } from "../../../src/daemon/http/gateway/gateway.ts";
import { listen, type Listening } from "../../../src/daemon/http/server/server.ts";
import { waitFor } from "../../support/daemon.ts";
import { httpFixture, realClock } from "../../support/http-app.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-tls-"));
const at = (name: string) => join(dir, name);
const files = { tls_cert_file: at("cert.pem"), tls_key_file: at("key.pem") };
const { log } = httpFixture().deps;

function make(name: string, cert = files.tls_cert_file, key = files.tls_key_file): void {
  const subject = ["-subj", `/CN=${name}`, "-addext", "subjectAltName=DNS:localhost"];
  const options = ["req", "-x509", "-newkey", "ed25519", "-nodes", "-days", "9", ...subject];
  execFileSync("openssl", [...options, "-keyout", at("new.key"), "-out", at("new.cert")], {
    stdio: "ignore",
  });
  renameSync(at("new.key"), key);
  renameSync(at("new.cert"), cert);
}

let server: Listening;
let endWatch: () => void;
beforeAll(async () => {
  make("first");
  const certificate = await readCertificate(files);
  const { app } = httpFixture();
  const options = { app, host: "127.0.0.1", port: 0, log, clock: realClock, certificate };
  server = await listen(options);
  endWatch = watchCertificate(files, { log, clock: realClock }, (next) => server.renew(next));
});
afterAll(async () => {
  endWatch();
  await server.close(0);
  rmSync(dir, { recursive: true });
});

const ca = () => readFileSync(files.tls_cert_file);

async function overHttp1(headers: Record<string, string> = {}): Promise<unknown> {
  const requested = request(`https://localhost:${server.port}/v1/templates`, { ca: ca(), headers });
  const response = await new Promise<import("node:http").IncomingMessage>((resolve, reject) =>
    requested.once("response", resolve).once("error", reject).end(),
  );
  return JSON.parse(await text(response));
}

async function overHttp2(): Promise<unknown> {
  const session = connectHttp2(`https://localhost:${server.port}`, { ca: ca() });
  try {
    return JSON.parse(await text(session.request({ ":path": "/v1/templates" })));
  } finally {
    session.close();
  }
}

describe("with a certificate", () => {
  it("HTTP/1.1 and HTTP/2 give the same responses, also when another protocol is offered", async () => {
    expect(server.url).toBe(`https://127.0.0.1:${server.port}`);
    const response = await overHttp1();
    expect(response).toHaveProperty("items");
    expect(await overHttp2()).toEqual(response);
    expect(await overHttp1({ connection: "Upgrade", upgrade: "h2c" })).toEqual(response);
  });

  it("HTTP/2 carries 64 KiB of headers in many fields, and names the reason above that", async () => {
    const gateway: Gateway = {
      takes: () => true,
      takesUpgrade: () => false,
      upgrade: () => undefined,
      serve: ({ headers }, response) =>
        void response.writeHead(200, { "set-cookie": headers.cookie?.split("; ") }).end(),
    };
    const certificate = await readCertificate(files);
    const options = { host: "127.0.0.1", port: 0, log, clock: realClock, certificate };
    const echo = await listen({ ...options, app: httpFixture().app, gateway });
    const session = connectHttp2(`https://localhost:${echo.port}`, {
      ca: ca(),
      maxHeaderListPairs: 10_000,
      maxSendHeaderBlockLength: 1_000_000,
      settings: { maxHeaderListSize: 1_000_000 },
    });
    const send = async (count: number) => {
      const stream = session.request({ cookie: Array(count).fill(`a=${"v".repeat(120)}`) });
      const [headers] = (await once(stream, "response")) as [Record<string, string[] | undefined>];
      return [headers[":status"], headers["set-cookie"]?.length, await text(stream)];
    };
    try {
      await once(session, "localSettings");
      expect(await send(512)).toEqual([200, 512, ""]);
      expect(await send(600)).toEqual([431, undefined, expect.stringContaining("than 64 KiB")]);
    } finally {
      session.destroy();
      await echo.close(0);
    }
  });

  it("HTTP/2 announces a limit of streams, without which Python's httpcore opens only one", async () => {
    const session = connectHttp2(`https://localhost:${server.port}`, { ca: ca() });
    const settings = await new Promise((resolve) => session.once("remoteSettings", resolve));
    session.close();
    expect(settings).toMatchObject({ maxConcurrentStreams: 1_000 });
  });

  it("a renewed one is taken up without a restart, and an unfitting one is not", async () => {
    const view = () =>
      new Promise<DetailedPeerCertificate>((resolve, reject) => {
        const socket = connect({ port: server.port, host: "127.0.0.1", rejectUnauthorized: false });
        socket.once("error", reject).once("secureConnect", () => {
          resolve(socket.getPeerCertificate(true));
          socket.destroy();
        });
      });
    make("other", at("other.pem"), files.tls_key_file);
    make("second");
    await waitFor("the new one", async () => (await view()).subject.CN === "second");
    expect(await overHttp2()).toHaveProperty("items");
  });
});

describe("files that cannot be used are refused by name", () => {
  const bad = at("bad.pem");
  it.each([
    ["another key", () => make("other", at("other.pem"), bad), "does not belong to"],
    ["text", () => writeFileSync(bad, "hello\n"), "is not a private key"],
    ["a locked key", () => lock(bad), "has a passphrase"],
    ["nothing", () => rmSync(bad), "does not exist"],
  ])("%s as the key", async (_name, prepare, why) => {
    prepare();
    const unfit = { ...files, tls_key_file: bad };
    await expect(readCertificate(unfit)).rejects.toThrow(`${bad} ${why}`);
  });

  it("a key as the certificate, and one file without the other", async () => {
    const swapped = { tls_cert_file: files.tls_key_file, tls_key_file: files.tls_cert_file };
    await expect(readCertificate(swapped)).rejects.toThrow("holds no PEM certificate");
    await expect(readCertificate({ ...files, tls_key_file: "" })).rejects.toThrow("set together");
  });

  const lock = (path: string): void => {
    const options = ["pkcs8", "-topk8", "-in", files.tls_key_file, "-out", path];
    execFileSync("openssl", [...options, "-passout", "pass:secret"]);
  };
});
