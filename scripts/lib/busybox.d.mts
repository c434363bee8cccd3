export function findStaticBusybox(root?: string): string | undefined;
