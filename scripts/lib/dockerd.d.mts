export function unpackDockerd(): string[];
