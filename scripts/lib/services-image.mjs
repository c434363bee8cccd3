// An image with Debian's PostgreSQL, Redis and nginx, and with tools that work on many files.
import { assembleDebianImage } from "./debian-image.mjs";

const PACKAGES = "postgresql redis-server nginx-light git sqlite3 tcc libc6-dev busybox";
const SETUP = `cd /etc/postgresql/15/main
echo "host all all all trust" > pg_hba.conf
printf "listen_addresses = '*'\\nshared_buffers = 16MB\\nssl = off\\njit = off\\n" > conf.d/test.conf
rm -f /usr/lib/*/libLLVM* /usr/lib/*/libz3*`;

export const assembleServicesImage = () =>
  assembleDebianImage("services", PACKAGES.split(" "), SETUP);
