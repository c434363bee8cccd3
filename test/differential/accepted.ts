/**
 * The accepted differences from dockerd and from a plain folder. `npm run docs` shows this table in
 * the manual. An entry can accept an error or leave a step out, but never accepts other data.
 */
interface Difference {
  readonly subject: string;
  readonly reference: string;
  readonly product: string;
  /** Matches `COMMAND [CIRCUMSTANCE]…`, or `PLACE ACTOR OPERATION [CIRCUMSTANCE]…`. */
  readonly step?: RegExp;
  /** The product's refusal, after which the reference skips the step. Without it, both skip it. */
  readonly error?: RegExp;
  /** Matches `PATH: VALUE` in a container's description. */
  readonly field?: RegExp;
}

const TABLE = {
  delay: {
    subject: "a change that the host or another container makes to shared files",
    reference: "shows at once",
    product:
      "shows after a moment; in a bind, a change that inotify does not report can take 30 seconds",
  },
  host: {
    subject: "the host's network and devices, a bind of a socket, another container's namespaces",
    reference: "are given to the container",
    product:
      "are refused by name; [other means](../use/docker.md#restricting-a-containers-network) restrict a container's network",
    step: /--network host|--device|docker\.sock|--(pid|network) container:/,
    error: /not supported|socket/,
  },
  pausedFiles: {
    subject: "`cp`, `export` and `commit` of a paused container",
    reference: "work",
    product: "are refused",
    step: /docker (cp|export|commit) .*\[paused\]/,
    // The client takes a refused look at its target for a missing folder.
    error: /paused|no such directory/i,
  },
  pausedVolume: {
    subject: "a volume whose first writer is paused",
    reference: "works for other containers",
    product:
      "other containers cannot start with it; running ones wait for `unpause`, and get errors after two minutes",
    step: /docker (<<<input )?(run|create|start|restart|exec|cp|export|commit|compose) .*\[paused volume\]/,
  },
  tmpfsCopy: {
    subject: "`cp` from or to a tmpfs of a running container",
    reference: "uses the folder that the tmpfs hides",
    product: "uses the tmpfs",
    step: /docker cp \S+:\/host(\/\.)? - .*\[tmpfs\]/,
  },
  readOnlyCopy: {
    subject: "`cp` of a container that has a file mounted inside a read-only bind",
    reference: "fails with `read-only file system`",
    product: "works",
    step: /docker cp .*\[file in read-only bind\]/,
  },
  removedNetwork: {
    subject: "a stopped container whose network is removed",
    reference: "cannot start until it is disconnected",
    product: "is disconnected",
    step: /\[stopped member\]/,
  },
  missingNetwork: {
    subject: "`network connect` of a stopped container to a missing network",
    reference: "works, and the container cannot start until the network exists",
    product: "is refused",
    step: /\[missing network\]/,
    error: /network \S+ not found/,
  },
  bridge: {
    subject: "`network connect` and `disconnect` with the default bridge",
    reference: "work",
    product: "are refused",
    step: /connect bridge /,
    error: /pre-defined network/,
  },
  bridgeNames: {
    subject: "a name on the default bridge, for a container that also has another network",
    reference: "may resolve",
    product: "does not resolve: containers on the default bridge need a link",
    step: /wget .*(\.bridge\/|\[only the bridge\])/,
    error: /bad address/,
  },
  attributes: {
    subject: "extended attributes in a bind, and for a volume's further containers",
    reference: "work",
    product: "give `ENOTSUP`",
    step: / [gs]etxattr /,
    error: /Not supported/,
  },
  setId: {
    subject: "set-user-ID and set-group-ID bits that a container gives to a file in a bind",
    reference: "are stored",
    product: "are dropped",
    step: /^bind .*chmod \S+ 4755/,
  },
  secondMapping: {
    subject: "a writable shared mapping of a file that is open for writing outside the container",
    reference: "works",
    product:
      "may [fail](../use/volumes.md#mappings) with `ENODEV`, or later with `SIGBUS` and with `EIO` for the file",
    step: /( map |\[mapped here\]).*\[opened elsewhere\]/,
    error: /No such device|I\/O error/,
  },
  lockOfMapped: {
    subject: "a lock on a file that another container has mapped for writing",
    reference: "works",
    product: "gives `EIO`",
    step: / f?lock .*\[mapped elsewhere\]/,
    error: /I\/O error/,
  },
  rangeOfMapped: {
    subject: "locks on separate ranges of a bind's file that a container has mapped for writing",
    reference: "work",
    product: "conflict between that container and other users of the file",
    step: /^bind \w+ lock .*(\[mapped elsewhere\]|\[mapped here\] \[opened elsewhere\])/,
    error: /temporarily unavailable/,
  },
  openOfMapped: {
    subject: "a volume's first writer opens a file that another container has mapped for writing",
    reference: "works",
    product: "gives `EPERM`",
    step: /^volume \w+ (user )?(open|put|\.\/).*\[mapped elsewhere\]/,
    error: /not permitted/,
  },
  deletedFile: {
    subject:
      "a deleted file that was opened before a restart of `docker-api`, or of the volume's first writer",
    reference: "stays usable",
    product: "gives `ESTALE`",
    step: /\[deleted, restarted\]/,
    error: /Stale file handle/,
  },
  deletedFolder: {
    subject: "a deleted folder of a bind that a program still has open",
    reference: "has attributes, and gives `ENOENT` for new files",
    product: "gives `ESTALE`",
    step: /^bind .*\[deleted folder\]/,
    error: /Stale file handle/,
  },
} satisfies Record<string, Difference>;

export const ACCEPTED: Readonly<Record<string, Difference>> = TABLE;

/** How often this run has met each entry. */
export const acceptedCounts = new Map<string, number>();

const count = (name: string) => acceptedCounts.set(name, (acceptedCounts.get(name) ?? 0) + 1);
export const countAccepted: (name: keyof typeof TABLE) => void = count;

function accepts(step: string, fits: (error: RegExp | undefined) => boolean): boolean {
  const found = Object.entries(ACCEPTED).find(([, one]) => one.step?.test(step) && fits(one.error));
  if (found !== undefined) count(found[0]);
  return found !== undefined;
}

export const isLeftOut = (step: string): boolean => accepts(step, (error) => error === undefined);

export const isAcceptedRefusal = (step: string, message: string): boolean =>
  accepts(step, (error) => error?.test(message) === true);

/** Differences in values that the test does not compare. */
export const UNCOMPARED: readonly Difference[] = [
  {
    subject: "`templatecenter cp` of a symbolic link, and into a sandbox's missing parent folder",
    reference: "copies the link itself without `-L`, and refuses the folder",
    product: "follows the link, and creates the folder",
  },
  {
    subject: "`templatecenter cp` of a folder with links that lead out of it, to this machine",
    reference: "copies absolute links, and fails at other links",
    product: "leaves these links out, and lists them",
  },
  {
    subject: "the owners after `templatecenter cp`",
    reference: "are the source's in a container, and the user's on this machine, also with `-a`",
    product:
      "are the source's with `-a`; otherwise a replaced file keeps its owner, and a new file in a sandbox is root's",
  },
  {
    subject: "`MacAddress` in a container's first network",
    reference: "differs between containers",
    product: "is the same for all containers that choose no address",
    field: /^NetworkSettings\..*MacAddress:/,
  },
  {
    subject: "`MacAddress` in further networks",
    reference: "is set",
    product:
      "has no effect, and is blank while the container runs: these interfaces pass only IP packets",
  },
  {
    subject: "an endpoint's `Gateway`",
    reference: "leads to the host",
    product:
      "is the address from which the clients of published ports come; on the default bridge it is `127.0.0.1`, where these ports listen",
    field: /^NetworkSettings\..*Gateway:/,
  },
  {
    subject: "a container's addresses, and the ids of its endpoints",
    reference: "are from `172.17.0.0/16` and the following ranges, while the container runs",
    product:
      "are from ranges of 256 addresses; in a created network, a stopped container keeps its address",
    field: /^NetworkSettings\..*(IPAddress|IPPrefixLen|EndpointID|NetworkID):/,
  },
  {
    subject: "the host's address of a published port that names none",
    reference: "is `0.0.0.0` and `::`",
    product: "is `127.0.0.1`",
    field: /^NetworkSettings\.Ports\..*\.Host(Ip|Port):/,
  },
  {
    subject: "`Config.Hostname`, unless it is chosen",
    reference: "is the container's short id",
    product: "is the sandbox's id",
    field: /^Config\.Hostname: "(SHORT_ID|sb-\w+)"/,
  },
  {
    subject:
      "`State.Pid`, `SandboxID`, `SandboxKey`, `LogPath`, the paths of name files, and a volume's `Source`",
    reference: "name processes and files of the host",
    product: "are 0 or blank",
    field:
      /^(State\.Pid|NetworkSettings\.Sandbox\w+|(Log|ResolvConf|Hostname|Hosts)Path):|\.Source: "(.*_data)?"/,
  },
  {
    subject: "`Driver` and `GraphDriver`",
    reference: "name the storage driver and its folders",
    product: "name `templatecenter`",
    field: /^(Graph)?Driver\b/,
  },
  {
    subject: "a mount's `Mode`",
    reference: "repeats the mount's options",
    product: "is blank; `RW` says whether the mount is writable",
    field: /^Mounts\.\d+\.Mode:/,
  },
  {
    subject: "`ShmSize`, unless it is chosen",
    reference: "is 64 MiB",
    product: "is 0, and `/dev/shm` can take half of the memory",
    field: /^HostConfig\.ShmSize: (0|67108864)$/,
  },
  {
    subject: "`MaskedPaths`, `ReadonlyPaths`, `MemorySwap`, `OomKillDisable` and `CgroupnsMode`",
    reference: "have defaults that depend on the host's kernel",
    product: "have no effect, and show what the client has sent",
    field: /^HostConfig\.((Masked|Readonly)Paths|MemorySwap|OomKillDisable|CgroupnsMode)\b/,
  },
  {
    subject: "an endpoint's `Aliases`",
    reference: "include the container's short id, before API 1.45",
    product: "are only the chosen aliases; `DNSNames` has the short id",
    field: /\.Aliases(: (null|\[\])|\.\d+: "SHORT_ID")$/,
  },
  {
    subject: "an endpoint's empty `IPAMConfig` and `DriverOpts` after `network connect`",
    reference: "are `{}`",
    product: "are null",
    field: /\.(IPAMConfig|DriverOpts): (null|\{\})$/,
  },
  {
    subject: "`ExecIDs`",
    reference: "lists the commands of `exec`",
    product: "is null",
    field: /^ExecIDs\b/,
  },
  {
    subject: "`SizeRw`",
    reference: "counts the changed files",
    product: "counts the sandbox's own files on its host",
  },
  {
    subject: "an image's `Parent`",
    reference: "is set by commits and by the classic builder",
    product: "is set by commits",
  },
  {
    subject: "the variables of links in a committed image",
    reference: "are absent",
    product: "are blank",
  },
  {
    subject: "the engine's `ID` and `GoVersion`",
    reference: "belong to dockerd",
    product: "follow from the machine and socket of `docker-api`, and name the version of Node.js",
  },
  {
    subject: "`stats`",
    reference: "measures the container's cgroup",
    product:
      "measures memory and processes in the cgroup, the processor time of the whole VM, and the traffic outside private networks; has no block I/O",
  },
  {
    subject: "`top`",
    reference: "takes all options of `ps`, and shows the host's process ids",
    product:
      "takes `-ef` (with four columns), `aux`, `ax` and the common columns of `-o`, and shows the container's process ids",
  },
  {
    subject:
      "events of images, of creating and removing volumes and networks, and of requests such as `exec` and `kill`",
    reference: "reach all clients",
    product: "reach the clients of the `docker-api` that got the request",
  },
  {
    subject: "events for a health check's `exec`, and for the `SIGKILL` after a stop's timeout",
    reference: "are sent",
    product: "are not sent",
  },
];

export const isAcceptedField = (line: string): boolean =>
  UNCOMPARED.some(({ field }) => field?.test(line));
