// Which test files need root or a daemon, which are pure, which share a process, and in which order files start.

import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { recordedTime, testName } from './times.js'

/** The modules that tell whether the user is root, and where the daemon is. Every lab imports one of them. */
const SYSTEM_MODULE = /(^|\/)test\/support\/(root|programs)\.js$/
const RELATIVE_IMPORT = /^(?:import|export)\b[^'"=(]*['"](\.\.?\/[^'"]+\.js)['"]/gm

/**
 * Code that changes or measures the whole process, or that starts real managers and agents (they need `systemRng`), whose
 * timers could fire during a later file.
 */
const PROCESS_STATE = [
  /\bprocess\.(chdir|umask|on|once|memoryUsage|cpuUsage|getActiveResourcesInfo)\(/,
  /\b(process|globalThis|prototype|Date|Math|console)(\.\w+|\[[^\]]+\])+ (\?\?|\|\|)?= /,
  /(delete |Object\.(assign|defineProperty)\()(process|globalThis)\b/,
  /\b(syncBuiltinESMExports|setFlagsFromString|systemRng)\b/,
]
/** It replaces globals only during a run, and leaves no timers. So its users can share a process with each other. */
const SIMULATION_MODULE = 'simulation/cluster/model/event-loop.js'
/** Simulations get another process for each such CPU time, in s, up to the maximum. */
const SIMULATION_CPU_S = 60
const SIMULATION_PROCESSES_MAX = 4
/** More would save little, and leave a core idle at the end of a run. */
const FILES_PER_PROCESS = 32

/** The sources of a compiled test file and of the modules that it imports from outside src/, by path. */
function testModules(file: string): Map<string, string> {
  const modules = new Map([[file, '']])
  for (const module of modules.keys()) {
    if (SYSTEM_MODULE.test(module)) continue
    const source = readFileSync(module, 'utf8')
    modules.set(module, source)
    for (const [, path] of source.matchAll(RELATIVE_IMPORT)) {
      const imported = join(dirname(module), path!)
      if (!path!.includes('/src/') && !modules.has(imported)) modules.set(imported, '')
    }
  }
  return modules
}

/** Whether a compiled test file needs root or a daemon, as its imports show. All others are unit tests. */
export function isSystemTest(file: string): boolean {
  return [...testModules(file).keys()].some((module) => SYSTEM_MODULE.test(module))
}

/** Code in test/ that starts processes, real managers or timers, or that loads modules that no bundle contains. */
const NOT_PURE_CODE = [
  /["']node:(child_process|worker_threads)["']/,
  /\b(systemClock|systemRng|setTimeout|setInterval)\b/,
  /\bimport\([^"']/,
]
/** Files that reach a child process, the native addon or build/ in a way that those patterns do not show. */
const NOT_PURE = [
  'api/domain-check',
  'cli/deploy/build-inputs',
  'cli/dial-ssh',
  'common/directory-listing',
  'common/remove-tree',
  'common/small-files',
  'compose/docker-compose-version',
  'daemon/boundaries',
  'engine/devices/cdi',
  'engine/files/dockerd-layout',
  'engine/mounts/volume-symlinks',
  'integration/operations/generator',
  'lab/demo',
  'lab/exercises',
  'lab/snapshots',
  'overlay/encryption/wireguard-device',
  'runner/import-graph',
  'worker/maintenance/systemd-host',
]
/** `test:fast` leaves out files that need more CPU time. */
const FAST_CPU_S = 1.5
/** A unit test file other than a simulation that needs more CPU time gets a process of its own, and starts early. */
const SHARED_CPU_S = 14

/** Whether `npm run test:fast` runs a compiled test file. `modules` has the code of all that it loads, by path. */
export function isFastTest(file: string, modules: ReadonlyMap<string, string>): boolean {
  if (recordedTime(file).cpuS > FAST_CPU_S || NOT_PURE.includes(testName(file))) return false
  return [...modules].every(
    ([path, code]) =>
      !path.startsWith('build/test/') ||
      !(
        SYSTEM_MODULE.test(path) ||
        path.startsWith('build/test/simulation/') ||
        NOT_PURE_CODE.some((p) => p.test(code))
      ),
  )
}

function usesSimulation(file: string): boolean {
  return [...testModules(file).keys()].some((module) => module.endsWith(SIMULATION_MODULE))
}

/** Whether a compiled unit test file could disturb a later one in the same process. */
export function needsOwnProcess(file: string): boolean {
  const sources = [...testModules(file).values()]
  return sources.some((source) => PROCESS_STATE.some((pattern) => pattern.test(source))) && !usesSimulation(file)
}

/** Divides unit test files among processes, in the order in which they start. Neighbours load the same modules. */
export function groupByProcess(files: readonly string[]): string[][] {
  const simulations = files.filter(usesSimulation)
  const others = files.filter((file) => !simulations.includes(file)).sort()
  const longest = longestFirst(others.filter((file) => recordedTime(file).cpuS > SHARED_CPU_S))
  const rest = others.filter((file) => !longest.includes(file))
  const isolated = rest.filter(needsOwnProcess)
  const pure = rest.filter((file) => !isolated.includes(file))
  const groups = [...groupSimulations(simulations), ...longest.map((file) => [file])]
  while (pure.length > 0) groups.push(pure.splice(0, FILES_PER_PROCESS))
  return [...groups, ...isolated.map((file) => [file])]
}

/** Divides simulations among a few processes of equal length. Each process spends seconds on optimizing the same code. */
function groupSimulations(files: readonly string[]): string[][] {
  const cpuOf = (group: readonly string[]): number => group.reduce((sum, file) => sum + recordedTime(file).cpuS, 0)
  const count = Math.min(files.length, SIMULATION_PROCESSES_MAX, Math.ceil(cpuOf(files) / SIMULATION_CPU_S) || 1)
  const groups = Array.from({ length: count }, (): string[] => [])
  for (const file of [...files].sort((a, b) => cpuOf([b]) - cpuOf([a])))
    groups.reduce((shortest, group) => (cpuOf(group) < cpuOf(shortest) ? group : shortest)).push(file)
  return groups
}

/** Sorts files by their recorded elapsed time, so that no long one runs alone at the end. */
export function longestFirst(files: readonly string[]): string[] {
  return [...files].sort((a, b) => recordedTime(b).elapsedS - recordedTime(a).elapsedS)
}
