/**
 * Reads command lines as they were typed for `cubemastercli`: flags with one dash, `--flag=false`,
 * and the address of the service before the first command.
 */

/** The name of CubeSandbox's own tool. */
export const CUBE_NAME = "cubemastercli";

/** Flags without a value. */
const SWITCHES = new Set([
  ...["json", "wait", "detach", "no-wait", "failed-only", "include-request", "force", "clear"],
  ...["allow-internet-access", "with-cube-ca", "enable-ivshmem", "enable-inject-envd"],
  ...["refresh", "help"],
]);
/** Flags with a value. */
const WITH_VALUE = new Set([
  ...["address", "port", "timeout", "file", "version", "snapshot-dir", "instance-type", "node"],
  ...["allow-out-cidr", "deny-out-cidr", "image", "name", "alias", "writable-layer-size"],
  ...["expose-port", "network-type", "registry-username", "registry-password", "cmd", "arg"],
  ...["env", "dns", "probe", "probe-path", "cpu", "memory", "user", "sandbox-id", "template-id"],
  ...["job-id", "build-id", "snapshot-id", "operation-id", "display-name", "interval", "output"],
]);
/** Command groups that `cubemastercli` has, too. */
const GROUPS = ["tpl", "template", "snapshot", "rollback", "operation", "storage"];
const YES = /^(?:1|t|true)$/i;
const NO = /^(?:0|f|false)$/i;

/** How the service was named before the first command. */
export interface Addressed {
  readonly address?: string;
  readonly port?: string;
  /** Accepted without effect: requests have limits of their own. */
  readonly timeout?: string;
}

export interface AddressedArgs {
  readonly addressed: Addressed;
  /** The command line without the address flags. */
  readonly args: readonly string[];
}

const GLOBAL: Readonly<Record<string, keyof Addressed>> = {
  "--address": "address",
  "-address": "address",
  "-a": "address",
  "--port": "port",
  "-port": "port",
  "-p": "port",
  "--timeout": "timeout",
  "-timeout": "timeout",
};

/**
 * Takes the address, port and time limit from before the first command. After it, other commands
 * have flags with the same names.
 */
export function takeAddress(argv: readonly string[]): AddressedArgs {
  const addressed: { -readonly [name in keyof Addressed]: string } = {};
  const args = [...argv];
  let at = 0;
  while (args[at]?.startsWith("-") === true) {
    const [flag = "", ...given] = (args[at] ?? "").split("=");
    const name = GLOBAL[flag];
    if (name === undefined) {
      // Another flag of the program, such as `--data-dir DIR`.
      at += given.length > 0 || !args[at]?.startsWith("--") ? 1 : 2;
      continue;
    }
    const value = given.length > 0 ? given.join("=") : args[at + 1];
    if (value === undefined) break;
    addressed[name] = value;
    args.splice(at, given.length > 0 ? 1 : 2);
  }
  return { addressed, args };
}

/** Reports whether the arguments are for a command that `cubemastercli` has, too. */
const isOfGroup = (args: readonly string[]): boolean =>
  GROUPS.includes(args.find((word, at) => !word.startsWith("-") && !isValue(args, at)) ?? "");

function isValue(args: readonly string[], at: number): boolean {
  const before = args[at - 1];
  return before !== undefined && /^--[\w-]+$/.test(before) && !SWITCHES.has(before.slice(2));
}

function translateSwitch(name: string, value: string | undefined): string[] {
  if (value === undefined || YES.test(value)) return [`--${name}`];
  if (!NO.test(value)) return [`--${name}=${value}`];
  return name === "with-cube-ca" || name === "allow-internet-access" ? [`--no-${name}`] : [];
}

/** Writes flags in the form that this program reads. Other command lines are returned unchanged. */
export function translateCubeArgs(argv: readonly string[]): string[] {
  if (!isOfGroup(argv)) return [...argv];
  const done: string[] = [];
  for (let at = 0; at < argv.length; at++) {
    const word = argv[at] ?? "";
    if (word === "--") return [...done, ...argv.slice(at)];
    const [, name = "", value] = /^--?([a-z][\w-]+)(?:=(.*))?$/s.exec(word) ?? [];
    if (SWITCHES.has(name)) {
      const next = argv[at + 1] ?? "";
      // `cubemastercli` accepted this flag's value as a separate argument.
      const isApart =
        name === "allow-internet-access" && value === undefined && /^(true|false)$/i.test(next);
      done.push(...translateSwitch(name, isApart ? next : value));
      if (isApart) at++;
    } else if (WITH_VALUE.has(name)) {
      // The program itself has a flag `--version`, without a value.
      const hasValue = value !== undefined || argv[at + 1] !== undefined;
      const isOfTemplate = name === "version" && argv.includes("create") && hasValue;
      const own = isOfTemplate ? "template-version" : name;
      done.push(value === undefined ? `--${own}` : `--${own}=${value}`);
      if (value === undefined && at + 1 < argv.length) done.push(argv[++at] ?? "");
    } else {
      done.push(word);
      // The value of another flag may itself look like a flag.
      const isFlag = /^--[\w-]+$/.test(word);
      if (isFlag && /^-[^-]/.test(argv[at + 1] ?? "")) done.push(argv[++at] ?? "");
    }
  }
  return done;
}
