/** The newest version of the Engine API that every release of shoald serves. */
export const BASELINE_API_VERSION = '1.50'
