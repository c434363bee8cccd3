export function openRoot(
  dir: string,
  suite: string,
): {
  run(command: string): { status: number | null };
  install(packages: readonly string[], from?: string): void;
  copy(from: string, to: string): void;
};
