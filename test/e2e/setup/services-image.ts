/** The image `services`, with Debian's PostgreSQL, Redis and nginx, for docker's clients. */
import { execa } from "execa";
import { assembleServicesImage } from "../../../scripts/lib/services-image.mjs";
import type { DockerUser } from "../../support/docker.ts";
import { sharedFolder } from "../../support/shared.ts";

export async function loadServicesImage(user: DockerUser): Promise<void> {
  // The first assembly can take longer than other files wait for a shared folder.
  const image = await assembleServicesImage();
  const dir = await sharedFolder("services-archive", async (cwd) => {
    await execa("skopeo", ["copy", image, "docker-archive:services.tar:services"], { cwd });
  });
  await user.docker("load -i", `${dir}/services.tar`);
}
