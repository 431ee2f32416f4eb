// Preloaded in test processes and in the daemons of tests, to save CPU time. Most of them end before optimized code has
// paid for its compilation, so V8 optimizes only functions that run far more often than by default.
const { setFlagsFromString } = require('node:v8')

/** V8 accepts the code cache of Node's own modules only with the default flags, so these are loaded first. */
const BUILTINS = ['child_process', 'crypto', 'fs/promises', 'http', 'http2', 'https', 'os', 'readline', 'tls', 'zlib']
const OPTIMIZE_LATER = ['--invocation-count-for-maglev=1500', '--invocation-count-for-turbofan=30000']
/** As in bin/shoald: the only WebAssembly is undici's HTTP parser. */
const NO_WASM_OPTIMIZER = ['--no-wasm-tier-up', '--no-wasm-dynamic-tiering']

for (const name of BUILTINS) require(`node:${name}`)
for (const flag of [...OPTIMIZE_LATER, ...NO_WASM_OPTIMIZER]) setFlagsFromString(flag)
// ava enables them, and Node.js would parse the map of each module. ava.mjs maps the stack traces of failures instead.
process.setSourceMapsEnabled(false)
