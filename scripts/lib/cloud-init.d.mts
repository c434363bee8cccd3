export function unpackCloudInit(): string;
export function downloadKernelPackages(): string;
