// Builds container/Dockerfile for tests. Needs root, debootstrap, buildah and `CONTAINER_NODE`.
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assembleDebianImage } from "./debian-image.mjs";
import { run, source } from "./kvm-disk.mjs";
import { CONTAINER_NODE } from "./tools.mjs";

export const CONTAINER_IMAGE = "localhost/templatecenter";

const FORMAT = ["--isolation=chroot", "--format=docker"];

/**
 * Has the entrypoint and the command of the official image, which the Dockerfile must replace. This
 * Node.js looks for OpenSSL's settings where it was installed, and exits if it may not look there.
 */
const BASE = `FROM localhost/debian
COPY node /opt/node
RUN ln -s /opt/node/bin/node /usr/local/bin/node \\
 && printf '#!/bin/sh\\nexec node /opt/node/bin/npm "$@"\\n' >/usr/local/bin/npm \\
 && chmod 755 /usr/local/bin/npm /root
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["node"]
`;

/** Stands in for Docker Hub's image of Node.js on Debian 13, so that no registry is needed. */
async function buildBase(buildah, context) {
  const trust = "echo cafile=/etc/ssl/certs/ca-certificates.crt >/root/.npmrc";
  const debian = await assembleDebianImage("container-base", [], trust, "trixie");
  // buildah names an image after its path, which may have parts that no name can have.
  run("cp", ["-a", debian.replace("oci:", ""), join(context, "debian")]);
  buildah("pull", "oci:debian");
  run("cp", ["-a", CONTAINER_NODE.dir, join(context, "node")]);
  writeFileSync(join(context, "Dockerfile"), BASE);
  // Debian's layer has no entry in the history, without which buildah can build on one layer only.
  buildah("build", ...FORMAT, "--squash", "-t", "localhost/base", context);
}

/** Writes the image `CONTAINER_IMAGE` to an archive that docker and containerd can load. */
export async function buildContainerImage(archive) {
  const work = mkdtempSync(join(tmpdir(), "templatecenter-image-"));
  const context = join(work, "context");
  const storage = [`--root=${work}/storage`, `--runroot=${work}/run`, "--storage-driver=vfs"];
  const buildah = (...args) => run("buildah", [...storage, ...args], context);
  try {
    mkdirSync(context);
    await buildBase(buildah, context);
    const options = [...FORMAT, "--build-arg=BASE=localhost/base"];
    const file = join(source, "container/Dockerfile");
    buildah("build", ...options, "-f", file, "-t", CONTAINER_IMAGE, source);
    rmSync(archive, { force: true });
    buildah("push", CONTAINER_IMAGE, `docker-archive:${archive}:${CONTAINER_IMAGE}`);
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}
