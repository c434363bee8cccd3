export function assembleServicesImage(): Promise<string>;
