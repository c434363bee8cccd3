/** Java trusts the proxy without any option, and keeps trusting its image's authorities. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, expect, test } from "vitest";
import { createAuthority } from "../../src/daemon/proxy/certificates.ts";
import { createKeyStore, extendKeyStore } from "../../src/formats/java-keystore.ts";
import { assembleJavaImage, createStore } from "../support/java-image.ts";
import { VALUE } from "../support/secret-server.ts";
import { attempt, sh, useSecretNode, web } from "./setup/secret-node.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-secret-java-"));
const HOSTS = "echo 10.0.2.2 localhost other.test >/dev/shm/hosts";
const NAMES = "-Djdk.net.hosts.file=/dev/shm/hosts";
/** The second host has no secret, so Java sees its server's own certificate. */
const fetchBoth = () => `-Xint -cp /app Fetch https://${web.host}/ https://other.test:${web.port}/`;
const RESPONSES = /^(got \*{24}\n){2}(got tc_placeholder_\w+\n?){2}$/;
let image: string;

useSecretNode();
beforeAll(async () => {
  image = await assembleJavaImage(dir, web.authority.certificate);
  await attempt(`secret create API_KEY --host ${web.host}`, [], VALUE);
});
afterAll(() => rmSync(dir, { recursive: true }));

test("both clients of Temurin's and Debian's Java send the value, as a user on a read-only root", async () => {
  expect(
    await attempt(`run -d --cpus 1 -m 512m --name one --read-only --secret API_KEY ${image}`),
  ).toContain("sb-");
  for (const java of ["java", "/usr/bin/java"]) {
    web.seen.length = 0;
    expect(await sh(`${HOSTS}; ${java} ${NAMES} ${fetchBoth()}`)).toMatch(RESPONSES);
    expect(web.seen.slice(0, 2)).toMatchObject([
      { version: "2.0", headers: { authorization: VALUE } },
      { version: "1.1", headers: { authorization: VALUE } },
    ]);
  }
  expect(await attempt("sandbox requests one")).toMatch(/POST .* API_KEY +- +masked/);
  // Debian's package for Java's store takes only such links.
  expect(
    await sh(
      "cd /etc/ssl/certs; busybox readlink *.pem; busybox cmp *.pem /dev/.trust/authority.pem",
    ),
  ).toBe("/usr/local/share/ca-certificates/templatecenter.crt");
  await attempt("rm -f one");
});

test("a step of a build keeps its own options, and leaves Java's stores as they are", async () => {
  web.seen.length = 0;
  const sums = "busybox md5sum $JAVA_HOME/lib/security/cacerts /etc/ssl/certs/java/cacerts";
  mkdirSync(join(dir, "context"));
  writeFileSync(
    join(dir, "context/Dockerfile"),
    `FROM ${image}
USER 0
ENV JAVA_TOOL_OPTIONS=${NAMES}
RUN ${sums} >/sums
RUN --mount=type=secret,id=API_KEY,env=API_KEY ${HOSTS}; java ${fetchBoth()}
RUN busybox md5sum -c /sums && test "$JAVA_TOOL_OPTIONS" = ${NAMES} && echo all is $((1 + 1))
`,
  );
  const output = await attempt(
    `tpl build ${dir}/context --name built --secret id=API_KEY --cpu 1000 --memory 512`,
  );
  expect(output).toContain("all is 2");
  expect(web.seen.map(({ headers }) => headers.authorization === VALUE)).toEqual([
    true,
    true,
    false,
    false,
  ]);
});

test("keytool reads new and extended stores, and a store with its own password stays as it is", async () => {
  const { certificate } = await createAuthority("acme", Date.now());
  const listOwners = async (store: Buffer | undefined) => {
    writeFileSync(join(dir, "listed"), store!);
    const options = ["-keystore", join(dir, "listed"), "-storepass", "changeit"];
    const { stdout } = await execa("keytool", ["-list", "-v", ...options]);
    return stdout.match(/(?<=^Owner: .*O=)\w+/gm)?.sort();
  };
  expect(await listOwners(createKeyStore(certificate + web.authority.certificate))).toEqual([
    "acme",
    "servers",
  ]);
  writeFileSync(join(dir, "own.pem"), web.authority.certificate);
  for (const type of ["JKS", "PKCS12"] as const) {
    const make = async (password: string) => {
      await createStore(join(dir, type + password), type, join(dir, "own.pem"), password);
      return readFileSync(join(dir, type + password));
    };
    const store = await make("changeit");
    const extended = extendKeyStore(store, certificate)!;
    expect(await listOwners(extended)).toEqual(["acme", "servers"]);
    expect(extendKeyStore(extended, certificate)).toBe(extended);
    expect(extendKeyStore(await make("private"), certificate)).toBeUndefined();
    for (let length = 0; length < store.length; length++)
      expect(extendKeyStore(store.subarray(0, length), certificate)).toBeUndefined();
  }
});
