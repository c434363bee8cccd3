/** `templatecenter image build|verify`: root filesystems from images, without a daemon. */
import type { Command } from "commander";
import { LOCAL_IMAGE_FORMS } from "../../domain/core.ts";
import type { ProcessPorts } from "../../daemon/start/serve.ts";
import type { BuildOptions, VerifyOptions } from "./image-file.ts";
import { registerInspect } from "../docker/aliases.ts";
import { createContext } from "../kit/context.ts";
import type { CliIo } from "../../client/api/io.ts";

const AFTER_BUILD = `
IMAGE is host/name:tag, host/name@sha256:…, or a local one: ${LOCAL_IMAGE_FORMS}.
Without flags, logins and CAs are those of the daemon, docker and podman on this host.`;

export function registerImage(program: Command, io: CliIo, ports: ProcessPorts): void {
  const image = program
    .command("image")
    .description("build and check root filesystems without a daemon, or inspect images");
  image
    .command("build <image>")
    .description("turn an image into a reproducible ext4 file")
    .requiredOption("-o, --output <file>", "the ext4 file; must not exist")
    .option("--force", "replace the output if it exists, once the new file is complete")
    .option("--manifest <file>", "write the chunk manifest too")
    .option("--platform <arch>", "architecture, as OCI names it (default: this host's)")
    .option(
      "--free-space <size>",
      "free space in addition to 256 MiB, such as 512m or 2g; a bare number is GiB",
    )
    .option(
      "--with-cube-ca <pem>",
      "file with the root CA of an egress proxy (CubeEgress) that guests should trust",
    )
    .option("--registry-username <name>", "registry login")
    .option("--registry-password-file <file>", "file with the registry password")
    .option("--registry-password-stdin", "read the registry password from standard input")
    .option("--registry-auth-file <file>", "file of `docker login` or `podman login`")
    .option("--registry-ca-file <file>", "CAs that sign registries' certificates, PEM or DER")
    .option(
      "--insecure-registries <hosts>",
      "registries used without TLS or certificate checks; comma-separated",
    )
    .option("--config <file>", "the daemon's configuration file, for its registry settings")
    .option("--no-sync", "do not wait until the file is on the disk")
    .option("--json", "print digest, sizes and timings as JSON")
    .addHelpText("after", AFTER_BUILD)
    .action(async (reference: string, options: BuildOptions, command: Command) => {
      (await import("../../images/build-threads.ts")).startThreadsEarly();
      const { buildImage } = await import("./image-file.ts");
      await buildImage(reference, options, { io, command, ...ports });
    });
  image
    .command("verify <file>")
    .description("compute the digest of an ext4 file, and compare it with a manifest")
    .option("--manifest <file>", "the chunk manifest it should have")
    .option("--json", "print JSON")
    .action(async (file: string, options: VerifyOptions) => {
      const { verifyFile } = await import("./image-file.ts");
      await verifyFile(file, options, io);
    });
  registerInspect(image, createContext(io), { onlyImages: true });
}
