/** Certificates of registries: which are trusted, and in which forms files have them. */
import { X509Certificate } from "node:crypto";
import { afterEach, beforeEach, expect, test } from "vitest";
import { trustPaths } from "../../../src/images/source/search-paths.ts";
import { readCertificates } from "../../../src/system/certificates.ts";
import { makePair } from "../../support/certificates.ts";
import { putImage, startFakeRegistry } from "../../support/fake-registry.ts";
import type { FakeRegistry } from "../../support/fake-registry.ts";
import { Pulls } from "../../support/pulls.ts";

const NO_FILES = { ca_file: "", registry_ca_file: "" };
const NOWHERE = { systemFiles: [], hostDirs: [] };
const { cert, key } = makePair("registry");
let registry: FakeRegistry;
let pulls: Pulls;
let digest: string;

beforeEach(async () => {
  pulls = await Pulls.make();
  registry = await startFakeRegistry({ cert, key });
  ({ digest } = putImage(registry, [Buffer.from("layer")]));
});
afterEach(async () => {
  await registry.stop();
  await pulls.remove();
});

const reference = () => `https://${registry.host}/a/b`;

test("the operator's file may be PEM, DER or UTF-16, and is read at each pull", async () => {
  const caFile = await pulls.file("ca", `made with openssl\r\n${cert}`);
  const options = { trust: { ...NOWHERE, caFile } };
  expect(await pulls.pull(reference(), options)).toBe(digest);
  await pulls.file("ca", new X509Certificate(cert).raw);
  expect(await pulls.pull(reference(), options)).toBe(digest);
  await pulls.file("ca", Buffer.from(`\uFEFF${cert}`, "utf16le"));
  expect(await pulls.pull(reference(), options)).toBe(digest);
  await pulls.file("ca", makePair("other").cert);
  await expect(pulls.pull(reference(), options)).rejects.toThrow("its certificate is not trusted");
});

test.each([
  ["no certificate in it", " holds no PEM certificate"],
  [key, " holds no PEM certificate"],
  [cert.replace(/\n.{20}/, "\n"), ": certificate 1 is not valid"],
])("a file that is none is refused by name", async (content, reason) => {
  const path = await pulls.file("ca.pem", content);
  await expect(readCertificates("registry_ca_file", path)).rejects.toMatchObject({
    code: "config_invalid",
    message: expect.stringContaining(`registry_ca_file: ${path}${reason}`),
  });
});

test("the system's and docker's paths are used, also for the client's own certificate", async () => {
  const file = await pulls.file("bundle.crt", cert);
  const system = trustPaths({ SSL_CERT_FILE: file, HOME: pulls.dir }, NO_FILES);
  expect(await pulls.pull(reference(), { trust: system })).toBe(digest);

  const client = makePair("client");
  const strict = await startFakeRegistry({ cert, key, ca: client.cert, requestCert: true });
  putImage(strict, [Buffer.from("layer")]);
  const folder = `.config/containers/certs.d/${strict.host}`;
  await pulls.file(`${folder}/ca.crt`, cert);
  const trust = trustPaths({ HOME: pulls.dir }, NO_FILES);
  const image = `https://${strict.host}/a/b`;
  await expect(pulls.pull(image, { trust })).rejects.toMatchObject({
    code: "registry_unavailable",
  });
  await pulls.file(`${folder}/client.cert`, client.cert);
  await pulls.file(`${folder}/client.key`, client.key);
  expect(await pulls.pull(image, { trust })).toBe(digest);
  await strict.stop();
});
