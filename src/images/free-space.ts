/** Free space of a root filesystem unless a request says otherwise. */
export const FREE_BYTES = 256 * 1024 ** 2;
