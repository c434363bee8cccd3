export function assembleClientsImage(): Promise<string>;
