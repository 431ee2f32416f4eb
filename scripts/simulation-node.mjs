// The Node.js and the options of V8 with which the soaks of the cluster simulation run.
import { resolve } from 'node:path'
import { runtime } from './package/runtime.mjs'

/** Node.js 20 needs about twice the CPU time of this release. */
const FAST_RELEASE = 24
const V8_OPTIONS = [
  // Most objects of a command or a request then die before they are copied.
  '--min-semi-space-size=64',
  '--max-semi-space-size=64',
  // In MB. With the default, V8 marks the whole heap several times for each seed.
  '--initial-old-space-size=1000',
  // Helper threads shorten the pauses, but add CPU time.
  '--single-threaded-gc',
  // Code that only some seeds need is not compiled again.
  '--no-flush-bytecode',
]

/** In place of an older Node.js, the one that packages bring. */
function fastNode() {
  if (Number.parseInt(process.versions.node, 10) >= FAST_RELEASE) return process.execPath
  try {
    return resolve(runtime(process.arch), 'bin/node')
  } catch (error) {
    console.error(`running on Node.js ${process.versions.node}, which is slower than ${FAST_RELEASE}: ${error.message}`)
    return process.execPath
  }
}

/** The program and its options. */
export const simulationCommand = () => [fastNode(), ...V8_OPTIONS]
