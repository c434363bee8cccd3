/** Makes a guest's programs trust their project's certificate authority. */
import { rootCertificates } from "node:tls";
import { type GuestTrust, TRUST_DIR } from "../../../domain/index.ts";
import { AgentConnection } from "./agent-connection.ts";
import { fileError } from "./errors.ts";
import { readSmallFile, workOn, writeBytes } from "./file-work.ts";
import { makeFolder } from "./guest-commands.ts";
import { runTool } from "./guest-volumes.ts";
import { extendJavaStores, writeJavaStore } from "./java-trust.ts";

const ANCHOR = "templatecenter.crt";
const DEBIAN_ANCHORS = "/usr/local/share/ca-certificates";
const DEBIAN_LINK = "/etc/ssl/certs/templatecenter.pem";
/** Of Debian and Alpine, Red Hat, and SUSE: each bundle with the folder from which it is made. */
const SYSTEM_STORES = [
  ["/etc/ssl/certs/ca-certificates.crt", DEBIAN_ANCHORS],
  ["/etc/pki/tls/certs/ca-bundle.crt", "/etc/pki/ca-trust/source/anchors"],
  ["/etc/ssl/ca-bundle.pem", "/etc/pki/trust/anchors"],
] as const;
const MAX_BUNDLE_BYTES = 4 * 1_048_576;

const readBundle = async (connection: AgentConnection, path: string): Promise<string> =>
  (await readSmallFile(connection, path, MAX_BUNDLE_BYTES))?.bytes.toString("latin1") ?? "";

/** @throws AppError file_failed, sandbox_unavailable */
export async function installTrust(
  connection: AgentConnection,
  trust: GuestTrust,
  { onDisk } = { onDisk: true },
): Promise<void> {
  const { certificate, bundleFiles, extraFiles } = trust;
  const read = (paths: readonly string[]) =>
    Promise.all(paths.map((path) => readBundle(connection, path)));
  const write = (path: string, texts: readonly string[]) =>
    writeBytes(
      connection,
      path,
      Buffer.from(`${[...new Set(texts)].filter(Boolean).join("\n")}\n`, "latin1"),
    );
  // Running programs may be reading the files, so those of a sandbox are written only once.
  if (onDisk && (await readBundle(connection, `${TRUST_DIR}/extra.pem`)).includes(certificate))
    return;
  const [system, own, extra] = await Promise.all([
    read(SYSTEM_STORES.map(([bundle]) => bundle)),
    read(bundleFiles),
    read(extraFiles),
    makeFolder(connection, TRUST_DIR),
  ]);
  const files = {
    // An image without authorities may install them later, when the variables would hide them.
    "bundle.pem": [...(system.some(Boolean) ? system : rootCertificates), ...own, certificate],
    "apt.conf": [`Acquire::https::CaInfo "${TRUST_DIR}/bundle.pem";`],
    "authority.pem": [certificate],
    "extra.pem": [...extra, certificate],
  };
  for (const [name, texts] of Object.entries(files)) {
    const error = await write(`${TRUST_DIR}/${name}`, texts);
    if (error !== 0) throw fileError(`${TRUST_DIR}/${name}`, error);
  }
  if (!onDisk) return writeJavaStore(connection, trust, files["bundle.pem"].join("\n"));
  // These writes fail on a read-only root, where the variables have to do.
  for (const [index, [bundle, anchors]] of SYSTEM_STORES.entries()) {
    const present = system[index];
    if (!present || present.includes(certificate)) continue;
    await write(bundle, [present, certificate]);
    await write(`${anchors}/${ANCHOR}`, [certificate]);
  }
  // Debian's packages may come later. They make the bundle from files, and Java's store from links.
  if (!system.some(Boolean)) {
    await workOn(connection, "f", DEBIAN_ANCHORS, { number: 0o755 });
    await write(`${DEBIAN_ANCHORS}/${ANCHOR}`, [certificate]);
  } else if (system[0])
    await runTool(connection, "ln", "-sf", `${DEBIAN_ANCHORS}/${ANCHOR}`, DEBIAN_LINK).catch(
      () => undefined,
    );
  await extendJavaStores(connection, trust);
}
