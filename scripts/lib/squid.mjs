// The distribution's Squid, unpacked into the cache. Installing it would replace a Squid of the host.
import { unpackPackages } from "./unpacked-packages.mjs";

/** Those that a minimal host lacks. */
const LIBRARIES = [
  ...["libecap3", "libltdl7", "libtdb1", "libnetfilter-conntrack3", "libnfnetlink0", "libmnl0"],
  ...["libgssapi-krb5-2", "libkrb5-3", "libk5crypto3", "libkrb5support0", "libkeyutils1"],
];

/** Returns the root of its files. This build can also inspect TLS. */
export const unpackSquid = () =>
  unpackPackages(["squid-openssl", "squid-common", "squid-langpack", ...LIBRARIES]);
