/** Draws compose's commands. Each new file makes compose replace at least one service. */
import type { Dice } from "../support/dice.ts";
import type { EngineState } from "./engine-state.ts";
import type { Choice } from "./sequence.ts";

function drawFile(dice: Dice, word: string): string {
  const common = { image: "box", stop_grace_period: "100s" };
  const db = {
    ...common,
    environment: { WORD: dice.pick(["db", `db-${word}`]) },
    volumes: ["store:/data", "/more"],
  };
  const web = {
    ...common,
    environment: { WORD: word },
    depends_on: ["db"],
    ports: ["127.0.0.1::80"],
    volumes: [
      dice.pick(["/data", "/data", "store:/data", "store:/data:ro"]),
      ...dice.pick([[], ["./host:/host"], ["./host:/host", "/host/sub"]]),
    ],
  };
  return JSON.stringify({ services: { db, web }, volumes: { store: {} } });
}

export function listComposeSteps(dice: Dice, { networks }: EngineState, word: string): Choice[] {
  const up = () =>
    `echo '${drawFile(dice, word)}' >compose.yaml; docker compose ${dice.pick(["up -d", "up -d", "up -d", "create"])}`;
  if (!networks.includes("p_default")) return [[5, up]];
  const service = dice.pick(["db", "web"]);
  const commands = [
    ...["", "--force-recreate", "-V", "--scale web=2"].map((flags) => `up -d ${flags}`),
    ...["stop", "start", "restart", "kill", "rm -fsv"].map(
      (verb) => `${verb} ${service} >/dev/null`,
    ),
    "down",
    "down -v",
    `exec -T db sh -c 'echo ${word} >>/data/f; echo ${word} >>/more/f'`,
    `run --rm -T ${service} sh -c 'echo ${word} >>/data/f; cat /data/f'`,
  ];
  const observations = [
    "ps -a --format '{{.Name}} {{.State}} {{.ExitCode}}'",
    `logs --no-log-prefix ${service}`,
  ];
  return [
    [8, up],
    [20, () => `docker compose ${dice.pick(commands)!}`],
    [3, () => `observe docker compose ${dice.pick(observations)!} | sort`],
  ];
}
