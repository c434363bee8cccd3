/** Command and addresses of the guest that guest-rootfs.ts builds. */
export const DEFAULT_GUEST = {
  command: ["/bin/httpd", "-f", "-p", "8080", "-h", "/www"],
  port: 8080,
  path: "/",
  notePath: "/cgi-bin/note",
} as const;
