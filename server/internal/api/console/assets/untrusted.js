// Reads JSON from records, which may have any shape. What has the wrong type counts as empty.

/** @param {unknown} value */
export function objectOf(value) {
  return /** @type {Record<string, unknown>} */ (typeof value === 'object' && value !== null && !Array.isArray(value) ? value : {});
}

/**
 * @param {unknown} value
 * @returns {unknown[]}
 */
export function arrayOf(value) {
  return Array.isArray(value) ? value : [];
}

/** @param {unknown} value */
export function textOf(value) {
  return typeof value === 'string' ? value : '';
}

/** @param {unknown} value */
export function numberOf(value) {
  return typeof value === 'number' ? value : 0;
}

/** @param {string | null | undefined} json */
export function parseObject(json) {
  try {
    return objectOf(JSON.parse(json ?? ''));
  } catch {
    return {};
  }
}
