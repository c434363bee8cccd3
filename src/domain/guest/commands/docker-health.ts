/** Converts health checks from and to the form that images and docker's clients have. */
import type { DockerHealthCheck, HealthCheck } from "./health-check.ts";

const TIMES = {
  Interval: "interval_ms",
  Timeout: "timeout_ms",
  StartPeriod: "start_period_ms",
  StartInterval: "start_interval_ms",
} as const;
const TIME_FIELDS = Object.keys(TIMES) as (keyof typeof TIMES)[];
const MAX_MS = 2 ** 31 - 1;

/** @returns undefined if there is no check, or it is switched off */
export function fromDockerHealthCheck(
  given: DockerHealthCheck | null | undefined,
  {
    health_check: inherited,
    shell = ["/bin/sh", "-c"],
  }: { readonly health_check?: HealthCheck; readonly shell?: readonly string[] },
): HealthCheck | undefined {
  const [kind, ...words] = given?.Test ?? [];
  const own = kind === "CMD-SHELL" ? [...shell, ...words] : kind === "CMD" ? words : [];
  const command = kind === undefined ? (inherited?.command ?? []) : own;
  if (command.length === 0) return undefined;
  const check: HealthCheck = { ...inherited, command };
  for (const field of TIME_FIELDS) {
    const ms = Math.ceil((given?.[field] ?? 0) / 1e6);
    if (ms > 0) check[TIMES[field]] = Math.min(ms, MAX_MS);
  }
  if (given?.Retries) check.retries = given.Retries;
  return check;
}

export function toDockerHealthCheck(check: HealthCheck): DockerHealthCheck {
  const { command, retries } = check;
  const isShell = command.length === 3 && command[0] === "/bin/sh" && command[1] === "-c";
  const times = TIME_FIELDS.map(
    (field) => [field, (check[TIMES[field]] ?? 0) * 1e6 || undefined] as const,
  );
  return {
    Test: isShell ? ["CMD-SHELL", ...command.slice(2)] : ["CMD", ...command],
    ...Object.fromEntries(times),
    Retries: retries,
  };
}
