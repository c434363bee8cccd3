/** Secrets of the access tokens in the cluster of f9e846cc, and in its backup. Test values. */
export const THREE_TOKENS = {
  admin: "tct_14e36cbdca57dd1a3a29219ac9890ff408620be9",
  read: "tct_cffaaa766ca69ea9388a6b143bc5a1ab2d654a87",
  revoked: "tct_e9c168145355e1b62177baeed1c2463e50bf1901",
};
