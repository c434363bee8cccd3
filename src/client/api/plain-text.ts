/** Makes texts from images and registries safe to print: terminals obey control characters. */

const CONTROL = /[\u0000-\u0008\u000b-\u001f\u007f-\u009f]/g;

export const plain = (text: string): string => text.replaceAll(CONTROL, "").replaceAll("\n", " ");
