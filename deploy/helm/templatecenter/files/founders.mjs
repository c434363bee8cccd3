// Decides which pods must respond before a cluster is founded: those of the first three that the
// StatefulSet wants, or that have a volume, on which a cluster may be.
// node founders.mjs print: prints the daemon's flags, which are blank for all three.
// node founders.mjs watch FLAGS: restarts the container if the flags change before it has a cluster.
import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { readClaim, readStatefulSet, statefulSetName } from "./kubernetes.mjs";

const CHECK_MS = 5_000;
const { MEMBERS_DOMAIN, TEMPLATECENTER_DATA_DIR } = process.env;
const isMember = () => existsSync(`${TEMPLATECENTER_DATA_DIR}/cluster.json`);

async function chooseFlags() {
  const replicas = (await readStatefulSet())?.spec.replicas;
  if (replicas !== 1 && replicas !== 2) return "";
  const founders = [];
  for (const ordinal of [0, 1, 2]) {
    const pod = `${statefulSetName}-${ordinal}`;
    if (ordinal < replicas || (await readClaim(pod))?.spec.volumeName) founders.push(pod);
  }
  if (founders.length === 3) return "";
  const peers = [...founders.map((pod) => `${pod}.${MEMBERS_DOMAIN}`), MEMBERS_DOMAIN];
  return `--peers=${peers.join()} --bootstrap-expect=${founders.length}`;
}

async function watch(flags) {
  for (let chosen = flags; !isMember(); chosen = await chooseFlags().catch(() => flags)) {
    if (chosen !== flags) {
      console.error("other pods must found the cluster now, so this container restarts");
      process.kill(1, "SIGUSR2");
      return;
    }
    await sleep(CHECK_MS);
  }
}

if (process.argv[2] === "watch") {
  await watch(process.argv[3]);
} else {
  await chooseFlags().then(console.log, (error) =>
    console.error(`${error.message}; meanwhile, a new cluster needs three pods`),
  );
}
