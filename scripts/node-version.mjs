// The version of Node.js that Shoal needs. `engines` in package.json is the only place that sets it.
import manifest from '../package.json' with { type: 'json' }

/** The oldest major version that runs Shoal. Packages bring this one. */
export const NODE_MAJOR = Number(manifest.engines.node.replace('>=', ''))

/** esbuild's `target` for all code that runs on Node.js. */
export const NODE_TARGET = `node${NODE_MAJOR}`
