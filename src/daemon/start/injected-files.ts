/**
 * Reads the files to inject into a root filesystem: the CubeEgress root CA and the in-guest agent.
 */
import { createHash } from "node:crypto";
import { access, readFile } from "node:fs/promises";
import { basename } from "node:path";
import { ANNOTATIONS, AppError, type CreateFromImageRequest } from "../../domain/index.ts";
import type { InjectionPlan } from "../control/artifacts/artifacts.ts";
import { toPem } from "../../system/certificates.ts";
import { readBytes } from "../../system/text-file.ts";
import { caFingerprint } from "../../images/layers/ca.ts";

/**
 * Reads the files that a request injects. If `with_cube_ca` is true, the certificate is required;
 * if absent, it is injected when the file exists; if false, it is never injected.
 * @throws AppError ca_invalid, envd_missing
 */
export async function readInjectionPlan(
  request: Pick<CreateFromImageRequest, "with_cube_ca" | "container_overrides">,
  files: { caFile: string; envdPath: string },
): Promise<InjectionPlan> {
  const wanted = request.with_cube_ca ?? (await exists(files.caFile));
  const caPem = wanted ? await readCa(files.caFile) : undefined;
  // Exactly "true": any other value leaves the root filesystem untouched.
  const inject = request.container_overrides?.annotations?.[ANNOTATIONS.injectEnvd] === "true";
  const envd = inject ? await readEnvd(files.envdPath) : undefined;
  return {
    inputs: {
      ...(caPem === undefined ? {} : { caPem }),
      ...(envd === undefined ? {} : { envd }),
    },
    caFingerprint: caPem === undefined ? "" : caFingerprint(caPem),
    envdSha256: envd === undefined ? "" : createHash("sha256").update(envd).digest("hex"),
  };
}

const exists = (path: string): Promise<boolean> =>
  access(path).then(
    () => true,
    () => false,
  );

/** Reads the CA for download. Undefined if the file does not exist. */
export async function readEgressCa(
  path: string,
): Promise<{ readonly name: string; readonly pem: string } | undefined> {
  if (!(await exists(path))) return undefined;
  return { name: basename(path), pem: Buffer.from(await readCa(path)).toString() };
}

async function readCa(path: string): Promise<Uint8Array> {
  const name = "the CubeEgress root CA";
  return Buffer.from(
    toPem(await readBytes(path, name, "ca_invalid"), `${name} ${path}`, "ca_invalid"),
  );
}

async function readEnvd(path: string): Promise<Uint8Array> {
  try {
    return await readFile(path);
  } catch (cause) {
    throw new AppError("envd_missing", `the agent to inject cannot be read from ${path}`, {
      cause,
    });
  }
}
