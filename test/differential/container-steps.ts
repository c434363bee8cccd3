/** Draws docker's commands. Most fit the state, and some must fail on both engines. */
import type { Dice } from "../support/dice.ts";
import { listComposeSteps } from "./compose-steps.ts";
import type { ContainerState, EngineState } from "./engine-state.ts";
import { listNameSteps } from "./name-steps.ts";
import { type Choice, drawApiRestart, drawStep } from "./sequence.ts";

const NAMES = ["ann", "bob", "cid"] as const;
const VOLUMES = ["v1", "v1", "v2"] as const;
const NETWORKS = ["n1", "n1", "n2"] as const;
const STOPPED = "created exited";
const ANY = `running paused ${STOPPED}`;

export const PREPARE =
  "mkdir -p host/sub && echo host | tee host/{f,env,sub/f} && docker network create n1";
export const LIST_FILES = "probe --list /own /data /more /host";
export const toCopyOut = (name: string, path: string): string =>
  `rm -rf out; mkdir out; docker cp ${name}:${path} - | tar -xC out --numeric-owner && probe --list out`;

class ContainerSteps {
  readonly #dice: Dice;
  readonly #state: EngineState;
  /** Occurs in no other step, so that content shows which step has written it. */
  readonly #word: string;

  constructor(dice: Dice, state: EngineState, word: string) {
    this.#dice = dice;
    this.#state = state;
    this.#word = word;
  }

  #pick = (...items: [string, ...string[]]): string => this.#dice.pick(items);

  #oneIn = (chance: number, ...items: [string, ...string[]]): string =>
    this.#dice.below(chance) === 0 ? this.#pick(...items) : "";

  #only = (statuses: string, draw: (container: ContainerState) => string | undefined) => () => {
    const found = this.#dice.pick(
      this.#state.containers.filter(({ status }) => statuses.includes(status)),
    );
    return found && draw(found);
  };

  #mostly = (statuses: string, draw: (container: ContainerState) => string | undefined) => () =>
    this.#only(this.#dice.below(8) === 0 ? ANY : statuses, draw)();

  #folder = ({ paths }: Pick<ContainerState, "paths">): string =>
    this.#pick("/own", ...paths.filter((path) => path !== "/host/env"));

  #mounts(): string {
    const volume = () => this.#pick(...VOLUMES);
    const inner = this.#pick(
      "",
      "-v /host/sub",
      "-v ./host/sub:/host/sub:ro",
      `--tmpfs /host/sub${this.#pick("", ":mode=750", ":mode=1777")}`,
      "-v /dev/null:/host/env",
      `-v ${volume()}:/host/sub`,
    );
    return [
      this.#pick(
        "",
        "-v /data",
        "-v v1:/data",
        `-v ${volume()}:/data${this.#oneIn(2, ":ro", ":nocopy")}`,
      ),
      this.#oneIn(
        3,
        "-v /more",
        `-v ${volume()}:/more`,
        "--mount type=volume,src=v2,dst=/more",
        "-v ./host/sub:/more",
      ),
      this.#oneIn(2, `-v ./host:/host${this.#oneIn(5, ":ro")} ${inner}`),
    ].join(" ");
  }

  #options(): string {
    const network = this.#dice.pick(this.#state.networks);
    return [
      `-e WORD=${this.#word}`,
      network &&
        this.#pick(
          "",
          `--network ${network}`,
          `--network ${network} --network-alias ${this.#word}`,
        ),
      this.#oneIn(3, "-p 127.0.0.1::80"),
      this.#oneIn(
        2,
        "--init",
        "--read-only",
        "-u app",
        "-w /own/new",
        "--stop-signal USR1",
        "-l tier=web",
        "--group-add 60",
      ),
    ].join(" ");
  }

  #change(folder: string): string {
    const word = this.#word;
    const change = this.#pick(
      `echo ${word} >>f`,
      `echo ${word} >>f`,
      `echo ${word} >g`,
      `mkdir -p d && echo ${word} >d/f`,
      "mv f g",
      "rm -rf f g d",
      "ln -sf f l",
      "ln f h",
      "chmod 600 f",
      "chown 70:50 f",
    );
    return `sh -c 'cd ${folder} && ${change}'`;
  }

  #create = (): string | undefined => {
    const name = this.#pick(...NAMES);
    const isTaken = this.#state.containers.some((one) => one.name === name);
    if (isTaken && this.#dice.below(8) > 0) return undefined;
    return `docker ${this.#pick("run -d", "run -d", "run -d", "create")} --name ${name} ${this.#options()} ${this.#mounts()} box`;
  };

  listLifecycle(): Choice[] {
    const pick = this.#pick;
    const isOwn = (name: string) => NAMES.some((own) => own === name);
    return [
      [this.#state.containers.length < 2 ? 40 : 8, this.#create],
      [12, this.#mostly(STOPPED, ({ name }) => `docker start ${name}`)],
      [6, this.#mostly("running", ({ name }) => `docker ${pick("stop -t 100", "kill")} ${name}`)],
      [3, this.#only(ANY, ({ name }) => `docker restart -t 100 ${name}`)],
      [2, this.#mostly("running", ({ name }) => `docker pause ${name}`)],
      [40, this.#only("paused", ({ name }) => `docker unpause ${name}`)],
      [1, this.#only(ANY, ({ name }) => `docker unpause ${name}`)],
      [3, this.#only(ANY, ({ name }) => `docker rm ${pick("", "-v", "-f", "-fv")} ${name}`)],
      [
        1,
        this.#only(ANY, ({ name }) =>
          isOwn(name) ? `docker rename ${name} ${pick(...NAMES)}` : undefined,
        ),
      ],
      [
        2,
        this.#only(
          "running",
          ({ name }) => `docker kill -s ${pick("TERM", "USR1")} ${name} && docker wait ${name}`,
        ),
      ],
      [
        2,
        this.#only(
          "running",
          ({ name }) =>
            `${pick(`docker kill -s HUP ${name}`, `docker exec ${name} kill -HUP 1`)} && docker exec ${name} sh -c 'await hangup; rm /dev/shm/hangup'`,
        ),
      ],
      [
        3,
        this.#only(ANY, ({ name }) =>
          isOwn(name)
            ? `docker create --name next --volumes-from ${name} ${this.#options()} box && docker rm -fv ${name} && docker rename next ${name} && docker start ${name}`
            : undefined,
        ),
      ],
      [
        1,
        () =>
          `docker ${pick("container prune", "volume prune", "volume prune -a", "network prune")} -f >/dev/null`,
      ],
      [
        1,
        () =>
          `docker create ${pick("--network host", "--device /dev/loop0", "--pid container:ann", "-v $HOME/docker.sock:/docker.sock")} box`,
      ],
      [4, () => drawApiRestart(this.#dice)],
    ];
  }

  listProcesses(): Choice[] {
    const pick = this.#pick;
    const command = () =>
      pick(
        "sh -c 'exit 42'",
        "cat",
        "id",
        "pwd",
        "sh -c 'echo $WORD $HOME; umask'",
        "sh -c 'kill -9 $$'",
        "sh -c 'kill $$; echo alive'",
        "seq 30000 | cksum",
        "missing >/dev/null",
        "/own >/dev/null",
      );
    const options = () =>
      `-i ${this.#oneIn(2, "-u app", "-u 1234", "-u 70:50", "-w /data", "-e WORD=other")}`;
    return [
      [
        4,
        this.#mostly(
          "running",
          ({ name }) => `docker <<<input exec ${options()} ${name} ${command()}`,
        ),
      ],
      [
        2,
        () => `docker <<<input run --rm ${this.#oneIn(3, "--init")} ${options()} box ${command()}`,
      ],
      [
        1,
        this.#only(
          "running",
          ({ name }) => `docker exec ${name} sh -c 'echo ${this.#word} >/proc/1/fd/1'`,
        ),
      ],
      [
        4,
        this.#only(
          ANY,
          ({ name }) =>
            `observe docker logs ${name} ${pick("", "2>&1 >/dev/null", "--tail 2 2>&1 | wc -l")}`,
        ),
      ],
      [
        2,
        () =>
          `observe docker ps ${pick("", "-a", "-f status=exited", "-af exited=7", "-af volume=v1", "-f network=n1", "-af label=tier", "-af name=n")} --format '{{.Names}} {{.State}} {{.Image}}' | sort`,
      ],
    ];
  }

  listFiles(): Choice[] {
    const [pick, word] = [this.#pick, this.#word];
    return [
      [
        14,
        this.#mostly(
          "running",
          (one) => `docker exec -u 0 ${one.name} ${this.#change(this.#folder(one))}`,
        ),
      ],
      [
        2,
        this.#only(
          "running",
          ({ name }) => `docker exec -u ${pick("app", "1234")} ${name} ${this.#change("/data")}`,
        ),
      ],
      [8, this.#only("running", ({ name }) => `observe docker exec -u 0 ${name} ${LIST_FILES}`)],
      [2, () => `docker run --rm ${this.#mounts()} box ${pick(LIST_FILES, this.#change("/data"))}`],
      [
        2,
        this.#only(
          ANY,
          ({ name }) =>
            `docker run --rm --volumes-from ${name}${this.#oneIn(3, ":ro")} box ${pick(LIST_FILES, this.#change("/data"))}`,
        ),
      ],
      [
        6,
        this.#only(
          ANY,
          (one) =>
            `observe ${toCopyOut(one.name, this.#folder(one) + this.#oneIn(2, "/f", "/.", "/l"))}`,
        ),
      ],
      [
        6,
        this.#only(
          ANY,
          (one) =>
            `mkdir -p in; echo ${word} >in/f; docker cp ${pick("in/f", "in/f", "in", "in/.")} ${one.name}:${this.#folder(one)}${this.#oneIn(2, "/g", "/d/", "/l")}`,
        ),
      ],
      [
        4,
        () =>
          pick(
            `echo ${word} >>host/f`,
            `echo ${word} >new; mv new host/f`,
            `echo ${word} >host/sub/g`,
            `echo ${word} >host/env`,
            "touch host/sub",
            "rm -f host/g",
          ),
      ],
      [2, () => `docker volume ${pick("create", "rm")} ${pick(...VOLUMES)}`],
      [
        1,
        this.#only(
          ANY,
          ({ name }) =>
            `docker commit ${name} saved && docker run --rm -u 0 saved probe --list /own /data`,
        ),
      ],
      [
        1,
        this.#only(
          ANY,
          ({ name }) => `observe docker export ${name} | tar -t | grep -E '^(own|data)/' | sort`,
        ),
      ],
    ];
  }

  listNetworks(): Choice[] {
    const pick = this.#pick;
    const fetchPeer = ({ name }: ContainerState) =>
      this.#only(`running ${STOPPED}`, (peer) => {
        const host = pick(
          peer.name,
          `${peer.name}.${this.#dice.pick(peer.networks) ?? "n1"}`,
          /^p-(db)-/.exec(peer.name)?.[1] ?? peer.name,
        );
        return `observe docker exec ${name} timeout 10 wget -qO- http://${host}/`;
      })();
    return [
      [2, () => `docker network ${pick("create", "rm")} ${pick(...NETWORKS)}`],
      [
        3,
        this.#only(
          ANY,
          ({ name }) => `docker network connect ${pick("n1", ...this.#state.networks)} ${name}`,
        ),
      ],
      [
        2,
        this.#only(
          ANY,
          ({ name, networks }) => `docker network disconnect ${pick("n1", ...networks)} ${name}`,
        ),
      ],
      [8, this.#only("running", fetchPeer)],
      [
        6,
        this.#only("running", ({ name, isPublished }) =>
          isPublished ? `observe curl -sSm 10 $(docker port ${name} 80)` : undefined,
        ),
      ],
    ];
  }
}

export function drawContainerStep(dice: Dice, state: EngineState, word: string): string {
  const steps = new ContainerSteps(dice, state, word);
  const step = drawStep(dice, [
    ...steps.listLifecycle(),
    ...steps.listProcesses(),
    ...steps.listFiles(),
    ...steps.listNetworks(),
    ...listNameSteps(dice),
    ...listComposeSteps(dice, state, word),
  ]);
  return step.replaceAll(/ +/g, " ").trim();
}
