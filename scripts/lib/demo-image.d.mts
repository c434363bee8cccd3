export function assembleDemoImage(
  dir: string,
  options?: { text?: string; architecture?: string; pages?: Readonly<Record<string, string>> },
): Promise<{ reference: string; layers: number; bytes: number }>;
export function findBusybox(architecture: string): Buffer;
