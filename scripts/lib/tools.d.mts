export const guestDir: string;
export const pythonClientsDir: string;
export const CURRENT_DOCKER: { readonly dir: string };
export const BUILDX: { readonly dir: string };
export const SEAWEEDFS: { readonly dir: string };
export function addToolsToPath(): void;
export function findPrograms(...names: string[]): string[];
export function findChromium(): string | undefined;
export function findNpmClients(root: string): string;
