// Which test files need root or a daemon, and in which order files start.
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

/** The modules that tell whether the user is root, and where the daemon is. Every lab imports one of them. */
const SYSTEM_MODULE = /(^|\/)test\/support\/(root|programs)\.js$/
const RELATIVE_IMPORT = /^(?:import|export)\b[^'"=(]*['"](\.\.?\/[^'"]+\.js)['"]/gm

/** Whether a compiled test file needs root or a daemon, as its imports show. All others are unit tests. */
export function isSystemTest(file: string): boolean {
  const modules = new Set([file])
  for (const module of modules) {
    if (SYSTEM_MODULE.test(module)) return true
    for (const [, path] of readFileSync(module, 'utf8').matchAll(RELATIVE_IMPORT))
      if (!path!.includes('/src/')) modules.add(join(dirname(module), path!))
  }
  return false
}

/** The files that take longest, by the end of build/test.log. A missing or outdated entry only costs time. */
const LONGEST = [
  'simulation/simulation',
  'engine/logs/reader',
  'raft/node/cluster',
  'integration/kernels',
  'integration/compose',
  'integration/buildkit',
  'integration/lab-file',
  'integration/data-path',
  'docs/manual',
  'integration/docker-walk',
  'integration/docker-walk-swarm',
  'integration/gateway',
  'compose/both-commands',
  'integration/stack',
  'overlay/published-ports',
  'overlay/cluster',
  'docs/lab-exercises',
  'dashboard/page',
  'native/log-compression',
  'overlay/host-firewall',
  'overlay/local',
  'native/attacks',
  'runtime/image-transfer',
]

/** Puts the longest files first, so that none of them runs alone at the end. The others keep their order. */
export function longestFirst(files: readonly string[]): string[] {
  const longest = LONGEST.flatMap((name) => files.filter((file) => file.endsWith(`/${name}.test.js`)))
  return [...new Set([...longest, ...files])]
}
