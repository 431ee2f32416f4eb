/** The directory with the built native programs: build/native. */
export const nativeDirectory = new URL('../../native/', import.meta.url).pathname
