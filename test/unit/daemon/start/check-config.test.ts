/** Files that a configuration names, as `config check` and the daemon's start read them. */
import { X509Certificate } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { loadConfig } from "../../../../src/daemon/host/config.ts";
import { checkConfig, checkDriver, unusableFiles } from "../../../../src/daemon/start/check.ts";
import { readInjectionPlan } from "../../../../src/daemon/start/injected-files.ts";
import { readTokens } from "../../../../src/daemon/start/secrets.ts";
import { readCertificates } from "../../../../src/system/certificates.ts";
import { makeCertificate } from "../../../support/certificates.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-check-"));
afterAll(() => rmSync(dir, { recursive: true }));

let files = 0;
const save = (content: string | Buffer): string => {
  const path = join(dir, `file-${++files}`);
  writeFileSync(path, content);
  return path;
};
const load = (flags: Record<string, string>) =>
  loadConfig({ flags: { data_dir: dir, ...flags }, environment: {}, hostname: "host" });
const config = (flags: Record<string, string>) => load(flags).config;
const utf16 = (text: string) => Buffer.from(`\ufeff${text}`, "utf16le");

const TOKEN = "correct-horse-battery-7";
const PEM = makeCertificate("a CA");
const OTHER = makeCertificate("another CA");
const DER = new X509Certificate(PEM).raw;

describe("an API token", () => {
  test.each([
    ["with a byte-order mark", `\ufeff${TOKEN}`],
    ["with blank lines and CRLF", `\r\n${TOKEN}\r\n\r\n`],
    ["in UTF-16", utf16(`${TOKEN}\r\n`)],
  ])("%s is the same token", async (_how, content) => {
    const plain = await readTokens(config({ api_token_file: save(TOKEN) }));
    expect(await readTokens(config({ api_token_file: save(content) }))).toEqual(plain);
  });
});

describe("registries' CAs", () => {
  test.each([
    ["in DER", DER, [PEM]],
    ["in UTF-16", utf16(PEM.replaceAll("\n", "\r\n")), [PEM]],
    ["several, with text between them", `first\n${PEM}\nsecond\n${OTHER}`, [PEM, OTHER]],
  ])("%s are converted", async (_how, content, expected) => {
    const blocks = await readCertificates("registry_ca_file", save(content));
    const raw = (pem: string) => new X509Certificate(pem).raw.toString("hex");
    expect(blocks.map(raw)).toEqual(expected.map(raw));
  });
});

test("the CA that guests should trust may be DER as well", async () => {
  const plan = (content: string | Buffer) =>
    readInjectionPlan({ with_cube_ca: true }, { caFile: save(content), envdPath: "" });
  expect((await plan(DER)).caFingerprint).toBe((await plan(PEM)).caFingerprint);
});

describe("a configuration is refused", () => {
  test.each<[string, Record<string, string>, RegExp]>([
    ["without a token", { listen: "0.0.0.0:7330" }, /beyond loopback needs api_token_file/],
    ...["0.0.0.0:7330", "[::]:7330", "192.0.2.1:80", "node.example.test:80"].map(
      (listen): [string, Record<string, string>, RegExp] => [
        `for plain HTTP at ${listen}`,
        { listen, api_token_file: save(TOKEN) },
        /^listen = .* tls_cert_file and tls_key_file, or allow_plain_http = true/,
      ],
    ),
    ["for a missing file", { api_token_file: "/gone" }, /api_token_file: \/gone does not exist/],
    ["for a folder", { registry_ca_file: tmpdir() }, /registry_ca_file: .* is a folder/],
    ["for three tokens", { api_token_file: save(`${TOKEN}\n`.repeat(3)) }, /3 lines/],
    ["for a comment", { api_token_file: save(`#${TOKEN}\n${TOKEN}`) }, /a comment in line 1/],
    ["for a short second token", { api_token_file: save(`${TOKEN}\nshort`) }, /fewer than 16/],
    ["for a short token", { api_token_file: save("short") }, /fewer than 16/],
    ["for a key", { registry_ca_file: save("-----BEGIN KEY-----") }, /no PEM certificate/],
    ["for a cut CA", { registry_ca_file: save(DER.subarray(0, 99)) }, /neither PEM text nor/],
    ["for a cut join token", { join: "tcj1.eyJh" }, /^join: .* cut after 9 characters/],
    ["for a file as data_dir", { data_dir: save("") }, /data_dir: .* is a file/],
  ])("%s", async (_why, flags, message) => {
    await expect(checkConfig(config(flags))).rejects.toMatchObject({
      code: "config_invalid",
      message: expect.stringMatching(message) as string,
    });
  });

  test("with all problems at once", async () => {
    const both = config({ api_token_file: "/gone", registry_ca_file: "/gone.pem" });
    const error: unknown = await checkConfig(both).catch((reason: unknown) => reason);
    expect(error).toMatchObject({ meta: { problems: [/token/, /ca_file/].map(matching) } });
  });

  test("for an exec driver that is not there", async () => {
    const flags = { driver: "exec", exec_driver: "/gone/driver" };
    await expect(checkDriver(config(flags))).rejects.toThrow("/gone/driver");
  });
});

test.each<Record<string, string>>([
  { listen: "0.0.0.0:7330", allow_plain_http: "true" },
  { listen: "127.0.0.2:7330" },
  { listen: "[::1]:7330" },
])("plain HTTP is accepted with %j", async (flags) => {
  await expect(
    checkConfig(config({ ...flags, api_token_file: save(TOKEN) })),
  ).resolves.toBeUndefined();
});

const matching = (text: RegExp): unknown => expect.stringMatching(text);

test("files that are read at each use are reported only if they were configured", async () => {
  expect(await unusableFiles(load({}))).toEqual([]);
  const notes = await unusableFiles(load({ ca_file: "/gone", registry_auth_file: dir }));
  expect(notes).toEqual(
    [/ca_file: \/gone does not exist/, /registry_auth_file: .*folder/].map(matching),
  );
  expect(await unusableFiles(load({ ca_file: save(DER) }))).toEqual([]);
});
