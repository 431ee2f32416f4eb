import { mkdirSync, rmSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { systemClock } from '../../src/common/index.js'
import { call, Lab } from '../../src/lab/index.js'
import { netnsPath } from '../../src/lab/kernel.js'
import { ALL_DOCKERS, PLUGIN_CONFIG } from '../support/docker-clients.js'
import { type Result, run } from '../support/run.js'
import type { Outcome } from './compare.js'
import { lineOf, type Step } from './sequence.js'

export const FUNCTIONS = resolve('test/differential/functions.sh')
/** Under systemd, dockerd's default driver refuses the lab's cgroup parent. */
export const DOCKERD_FLAGS = ['--exec-opt', 'native.cgroupdriver=cgroupfs']
const SEQUENCE_TIMEOUT_S = 180
const END_OF_STEP = '--- status '

export type RunSequence = (steps: readonly Step[]) => Promise<Outcome[]>

interface EngineOptions {
  readonly name: string
  readonly subnet: string
  readonly daemon: string
  readonly flags: readonly string[]
  /** The program that sequences call as `docker`; by default the stock client. */
  readonly client?: string | undefined
}

/** A daemon on the only host of a lab, which has no route to the machine or beyond. */
export class Engine {
  private constructor(
    readonly lab: Lab,
    private readonly client: string,
  ) {}

  static async up({ name, subnet, daemon, flags, client = ALL_DOCKERS[0]! }: EngineOptions): Promise<Engine> {
    // No name server listens there, so look-ups of unknown names fail at once.
    const engineFlags = ['--bip', '10.200.0.1/24', '--dns', '127.0.0.1', ...flags]
    const options = { name, subnet, managers: 1, workers: 0, engine: daemon, engineFlags }
    const engine = new Engine(await Lab.up(options, systemClock, () => {}), client)
    const { status, stderr } = await engine.#shell('prepare_engine')
    if (status === 0) return engine
    await engine.down()
    throw new Error(`failed to prepare ${daemon}: ${stderr}`)
  }

  down(): Promise<void> {
    return this.lab.down()
  }

  /** Runs a sequence, and removes what it has created. */
  async run(steps: readonly Step[]): Promise<Outcome[]> {
    const lines = steps.map((s) => `${lineOf(s)}; echo "${END_OF_STEP}$?"; echo "${END_OF_STEP}" >&2`)
    const { stdout, stderr } = await this.#shell(['prepare_files', ...lines].join('\n'))
    const parts = stdout.replace(/[0-9a-f]{64}/g, 'ID').split(new RegExp(`${END_OF_STEP}(\\d+)\n`))
    const messages = stderr.split(END_OF_STEP)
    const unfinished = steps[(parts.length - 1) / 2]
    if (unfinished) throw new Error(`${this.lab.plan.name}: "${lineOf(unfinished)}" did not finish: ${messages.at(-1)}`)
    await this.#reset().catch((cause: unknown) => {
      throw new Error(`${this.lab.plan.name}: failed to clean up after:\n${steps.map(lineOf).join('\n')}`, { cause })
    })
    return steps.map((_, i) => ({
      status: Number(parts[2 * i + 1]),
      lines: parts[2 * i]!.split('\n').filter(Boolean),
      message: messages[i]!.trim(),
    }))
  }

  #shell(script: string): Promise<Result> {
    const { netns, socket } = this.lab.host('m1')
    const cwd = join(this.lab.plan.dir, 'sequence')
    rmSync(cwd, { recursive: true, force: true })
    mkdirSync(cwd)
    const host = `unix://${socket}`
    const env = { PATH: process.env.PATH, HOME: cwd, DOCKER_HOST: host, SHOAL_HOST: host, DOCKER_CONFIG: PLUGIN_CONFIG }
    const shell = ['sh', '-c', `. "$0"; client=$1; docker() { "$client" "$@"; }\n${script}`, FUNCTIONS, this.client]
    return run('nsenter', [`--net=${netnsPath(netns)}`, 'timeout', String(SEQUENCE_TIMEOUT_S), ...shell], { cwd, env })
  }

  async #reset(): Promise<void> {
    const { socket } = this.lab.host('m1')
    const prune = (kind: string, filters: object): Promise<unknown> =>
      call(socket, 'POST', `/${kind}/prune?filters=${encodeURIComponent(JSON.stringify(filters))}`)
    for (const { Id } of await call<{ Id: string }[]>(socket, 'GET', '/containers/json?all=1'))
      await call(socket, 'DELETE', `/containers/${Id}?force=1`)
    await prune('volumes', { all: ['true'] })
    const { Volumes } = await call<{ Volumes: { Name: string }[] | null }>(socket, 'GET', '/volumes')
    if (Volumes?.[0]) throw new Error(`volume ${Volumes[0].Name} is still in use`)
    await prune('networks', { 'label!': ['keep'] })
    const images = await call<{ RepoTags: string[] | null }[]>(socket, 'GET', '/images/json')
    if (images.some((image) => image.RepoTags?.includes('committed:latest'))) {
      await call(socket, 'DELETE', '/images/committed')
      await prune('images', {})
    }
  }
}
