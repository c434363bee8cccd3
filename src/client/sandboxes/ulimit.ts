/** Reads `--ulimit`: `NAME=SOFT[:HARD]`. The daemon checks the name and the values. */
export function parseUlimit(text: string): Ulimit | undefined {
  const [, name, soft, hard = soft] = /^(\w+)=(-1|\d+)(?::(-1|\d+))?$/.exec(text) ?? [];
  return name === undefined ? undefined : { name, soft: Number(soft), hard: Number(hard) };
}

export interface Ulimit {
  readonly name: string;
  readonly soft: number;
  readonly hard: number;
}
