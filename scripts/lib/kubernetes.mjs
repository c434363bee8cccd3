// The programs of the Kubernetes cluster in which test/kubernetes installs the chart.
import { join } from "node:path";
import { KUBERNETES } from "./tools.mjs";
import { unpackPackages } from "./unpacked-packages.mjs";

/** Returns the folders with all programs except conda-forge's, which the setup installs. */
export function unpackKubernetes() {
  const debian = unpackPackages(["containerd", "containernetworking-plugins", "etcd-server"], {
    suite: "trixie",
  });
  // Debian 13's runc needs a newer C library than Debian 12 has.
  const runc = unpackPackages(["runc"]);
  return {
    path: [KUBERNETES.dir, `${debian}/usr`, `${runc}/usr`].flatMap((dir) => [
      join(dir, "bin"),
      join(dir, "sbin"),
    ]),
    networkPlugins: join(debian, "usr/lib/cni"),
  };
}
