/** An image with two copies of the host's Java, laid out as by Debian and by Temurin. */
import { cpSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { execa } from "execa";
import { findStaticBusybox } from "../../scripts/lib/busybox.mjs";
import { assembleOciLayout } from "../../scripts/lib/oci-layout.mjs";

const TEMURIN = "/opt/java/openjdk";
const DEBIAN = "/usr/lib/jvm/java-openjdk";
/** Without algorithms, keytool writes PKCS #12 as current versions of Java ship it. */
const NO_PASSWORD = ["certProtectionAlgorithm", "macAlgorithm"].map(
  (name) => `-J-Dkeystore.pkcs12.${name}=NONE`,
);

/** Makes a store with keytool that trusts the certificate in that file. */
export const createStore = (path: string, type: "JKS" | "PKCS12", pem: string, word = "changeit") =>
  execa("keytool", [
    ...(word === "changeit" ? NO_PASSWORD : []),
    ...["-importcert", "-noprompt", "-alias", "own", "-file", pem],
    ...["-keystore", path, "-storetype", type, "-storepass", word],
  ]);

/**
 * `java` is Temurin's, and `/usr/bin/java` is Debian's. The class `Fetch` is in `/app`.
 * @param authority the only one that the image trusts
 * @returns the image's reference
 */
export async function assembleJavaImage(dir: string, authority: string): Promise<string> {
  const root = join(dir, "root");
  const place = (path: string) => {
    mkdirSync(dirname(root + path), { recursive: true });
    return root + path;
  };
  const modules = "java.net.http,jdk.crypto.ec";
  await execa("jlink", ["--add-modules", modules, "--output", place(TEMURIN)]);
  await execa("javac", ["-d", place("/app"), join(import.meta.dirname, "../fixtures/Fetch.java")]);
  const libraries = ["bin/java", "lib/server/libjvm.so", "lib/libzip.so"];
  const needed = await execa("ldd", libraries, { cwd: root + TEMURIN });
  for (const path of new Set(needed.stdout.match(/(?<=\s)\/\S+(?= \()/g)))
    if (!path.startsWith(root)) cpSync(path, place(path), { dereference: true });
  cpSync(findStaticBusybox()!, place("/bin/busybox"), { dereference: true });
  symlinkSync("busybox", place("/bin/sh"));
  const stores = `${root + TEMURIN}/lib/security`;
  rmSync(`${stores}/cacerts`);
  await execa("cp", ["-al", root + TEMURIN, place(DEBIAN)]);
  const pem = place("/usr/local/share/ca-certificates/own.crt");
  for (const path of [pem, place("/etc/ssl/certs/ca-certificates.crt")])
    writeFileSync(path, authority);
  await createStore(`${stores}/cacerts`, "PKCS12", pem);
  await createStore(place("/etc/ssl/certs/java/cacerts"), "JKS", pem);
  symlinkSync("/etc/ssl/certs/java/cacerts", place(`${DEBIAN}/lib/security/cacerts`));
  symlinkSync(`${DEBIAN}/bin/java`, place("/etc/alternatives/java"));
  symlinkSync("/etc/alternatives/java", place("/usr/bin/java"));
  const { stdout: tar } = await execa("tar", ["-c", "-C", root, "."], {
    encoding: "buffer",
    maxBuffer: 2 ** 30,
  });
  const config = {
    User: "1000",
    Env: [`PATH=${TEMURIN}/bin:/usr/bin:/bin`, `JAVA_HOME=${TEMURIN}`],
    Cmd: ["busybox", "sleep", "inf"],
  };
  await assembleOciLayout(join(dir, "image"), { layers: [{ tar, compression: "none" }], config });
  return `oci:${join(dir, "image")}`;
}
