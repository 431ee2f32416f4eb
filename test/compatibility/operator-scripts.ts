// Runs the scripts of scripts/ on a new cluster of a built checkout, with that checkout's command.

import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, mkdirSync, mkdtempSync, openSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { netnsPath } from '../../src/lab/kernel.js'
import { clock, type LabHost, lab, swarm, webImage } from '../integration/support.js'
import { requireBtrfs } from '../support/btrfs.js'
import { requireProgram } from '../support/skip.js'
import { DEFAULT_TIMEOUTS } from '../support/timeouts.js'
import { shoaldOf } from './cluster.js'
import { type Kind, parseOutput, type Step } from './step-results.js'

const SOURCES = resolve('test/compatibility')
export const SCRIPTS = readdirSync(join(SOURCES, 'scripts')).map((file) => file.replace(/\.sh$/, ''))
/**
 * The two scripts that need the cluster for themselves. The others run beside each other, and use names of their own.
 */
const [FIRST, LAST] = ['new-cluster', 'node-removal']
/** The number of scripts that run at once. Each keeps a command running most of the time. */
const CONCURRENCY = 4
/** Whether a script is for `shoal deploy`. Those get a cluster of their own, with the gateway and a backup target. */
const isProjectScript = (script: string): boolean => script.startsWith('project-')
/** Timeouts with which no node counts as down because it waits for the CPU. */
const TIMEOUTS = { ...DEFAULT_TIMEOUTS, dispatcherHeartbeatPeriod: 60e9 }

export interface ScriptResult {
  readonly script: string
  readonly steps: readonly Step[]
  /** Why the script stopped before its end. */
  readonly failure: string | null
  /** The transcript, which has each command with all of its output. */
  readonly transcript: string
}

export interface RunOptions {
  readonly name: string
  readonly subnet: string
  readonly checkout: string
  readonly scripts: readonly string[]
  readonly progress?: (line: string) => void
}

interface Environment {
  readonly dir: string
  readonly manager: LabHost
  readonly variables: NodeJS.ProcessEnv
  /** Placeholders for what differs between machines, labs and releases. */
  readonly names: Readonly<Record<string, string>>
}

export const versionOf = (checkout: string): string =>
  execFileSync(resolve(checkout, 'bin/shoal'), ['--version'], { encoding: 'utf8' }).trim().split(' ').at(-1)!

export async function runScripts(options: RunOptions): Promise<ScriptResult[]> {
  for (const program of ['curl', 'haproxy', 'jq', 'restic']) requireProgram(program)
  requireBtrfs()
  const results: ScriptResult[] = []
  for (const isProject of [false, true]) {
    const scripts = options.scripts.filter((script) => isProjectScript(script) === isProject)
    if (scripts.length > 0) results.push(...(await runOnNewCluster({ ...options, scripts })))
  }
  return results
}

async function runOnNewCluster({ name, subnet, checkout, scripts, progress }: RunOptions): Promise<ScriptResult[]> {
  const l = await lab(name, subnet, 1, 1, [], shoaldOf(checkout))
  const dir = mkdtempSync('/var/tmp/shoal-scripts-')
  try {
    await swarm(l, TIMEOUTS)
    const [manager, worker] = l.plan.hosts as [LabHost, LabHost]
    const variables = {
      PATH: `${resolve(checkout, 'bin')}:${process.env.PATH}`,
      LC_ALL: 'C.UTF-8',
      TZ: 'UTC',
      DOCKER_HOST: `unix://${manager.socket}`,
      W1_HOST: `unix://${worker.socket}`,
      M1_ADDRESS: manager.address,
      IMAGE: await webImage(l, manager),
    }
    const shoal = (...args: string[]): unknown => execFileSync('shoal', args, { env: variables, stdio: 'pipe' })
    shoal('swarm', 'update', '--volume-homes')
    if (scripts.some(isProjectScript)) {
      shoal('gateway', 'enable')
      shoal('backup', 'target', 'add', 'main', join(dir, 'backups'))
    }
    const names = {
      [dir]: '<dir>',
      [`${subnet}.`]: '<subnet>.',
      [`/${name}/`]: '/<lab>/',
      [versionOf(checkout)]: '<version>',
      [process.arch === 'x64' ? 'amd64' : process.arch]: '<architecture>',
    }
    const run = async (script: string): Promise<ScriptResult> => {
      const startMs = clock.monotonic()
      const result = await runScript(script, { dir, manager, variables, names })
      const seconds = Math.round((clock.monotonic() - startMs) / 1000)
      progress?.(`${script}: ${result.steps.length} steps in ${seconds} s${result.failure ? ', then it failed' : ''}`)
      return result
    }
    const results: ScriptResult[] = []
    for (const stage of [[FIRST], SCRIPTS.filter((script) => script !== FIRST && script !== LAST), [LAST]]) {
      const queue = stage.filter((script) => scripts.includes(script))
      const runQueue = async (): Promise<void> => {
        while (queue.length > 0) results.push(await run(queue.shift()!))
      }
      await Promise.all(Array.from({ length: CONCURRENCY }, runQueue))
    }
    return results.sort((a, b) => a.script.localeCompare(b.script))
  } finally {
    await l.down().finally(() => rmSync(dir, { recursive: true, force: true }))
  }
}

async function runScript(script: string, { dir, manager, variables, names }: Environment): Promise<ScriptResult> {
  const home = join(dir, script)
  const [results, log] = [`${home}.results`, `${home}.log`]
  mkdirSync(home)
  writeFileSync(results, '')
  const command = ['bash', join(SOURCES, 'script-functions.sh'), join(SOURCES, 'scripts', `${script}.sh`)]
  const output = openSync(log, 'w')
  const child = spawn('nsenter', [`--net=${netnsPath(manager.netns)}`, ...command], {
    cwd: home,
    env: { ...variables, HOME: home, RESULTS: results },
    stdio: ['ignore', output, output],
  })
  closeSync(output)
  const [status] = (await once(child, 'exit')) as [number | null]

  const steps: Step[] = []
  let transcript = ''
  const fields = readFileSync(results, 'utf8').split('\0')
  while (fields.length > 1) {
    const [kind, name, command, status, stdout, stderr] = fields.splice(0, 6) as [
      Kind,
      string,
      string,
      string,
      string,
      string,
    ]
    if (steps.some((step) => step.name === name)) throw new Error(`${script}.sh has two steps named ${name}`)
    const output = parseOutput(kind, kind === 'error' ? stderr : stdout, names)
    steps.push({ name, kind, command, status: Number(status), output })
    transcript += [`## ${script}/${name}: exit status ${status}`, `$ ${command}`, stdout, stderr]
      .filter(Boolean)
      .join('\n')
    transcript += '\n'
  }
  const failure = status === 0 ? null : readFileSync(log, 'utf8').trim().split('\n').slice(-5).join('\n')
  return { script, steps, failure, transcript }
}
