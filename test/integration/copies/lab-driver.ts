import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { createFastRepository } from '../../support/fast-restic-key.js'
import { DAMAGE, repositoryFileList } from '../../support/repository-damage.js'
import { call, clock, type Lab, type LabHost, type NodeJson, nodes, until, webImage } from '../support.js'
import { type Command, scriptWords } from './command.js'
import {
  type Contents,
  type Copy,
  type Driver,
  HOSTS,
  MANAGER,
  type Outcome,
  type Release,
  type StackStatus,
  WORKERS,
} from './driver.js'
import { runInProcess } from './in-process-cli.js'
import { readStarts, stackFile } from './lab-application.js'
import { readCopies } from './lab-copies.js'
import { StatusPoller } from './lab-status.js'

const COMMAND_TIMEOUT_MS = 300_000
const NODE_TIMEOUT_S = 180
/** Twice the default, so that a daemon that waits for the CPU does not count as down. */
const HEARTBEAT = '10s'

/** Real daemons on a lab. Changes are made with the `shoal` command, and reads use the API. */
export class LabDriver implements Driver {
  readonly clock = clock
  readonly #manager: LabHost
  readonly #poller: StatusPoller
  #image = ''

  private constructor(private readonly lab: Lab) {
    this.#manager = lab.host(MANAGER)
    this.#poller = new StatusPoller(lab)
  }

  /** Forms a swarm with a backup target on a new lab. */
  static async create(lab: Lab): Promise<LabDriver> {
    const driver = new LabDriver(lab)
    mkdirSync(driver.#path('journal'))
    mkdirSync(driver.#path('target'))
    driver.#image = await webImage(lab, driver.#manager)
    await driver.#formSwarm('--output')
    return driver
  }

  deploy(stack: string, release: Release): Promise<Outcome> {
    const file = join(this.lab.plan.dir, `${stack}.yaml`)
    writeFileSync(file, stackFile(stack, release, { image: this.#image, journalDir: this.#path('journal') }))
    return this.#shoal(['stack', 'deploy', '--detach', '--progress=plain', '--resolve-image=never', '-c', file, stack])
  }

  async run(command: Command): Promise<Outcome> {
    const { verb, args } = command
    if (verb === 'backup run') {
      const volume = await this.#get<{ Group: string | null }>(`/shoal/volumes/${args[0]}`)
      if (volume) await this.#createRepository(`volumes/${volume.Group ?? args[0]}`)
    }
    return this.#shoal(
      scriptWords(
        command,
        this.lab.plan.hosts.every((host) => this.lab.isUp(host)),
      ),
    )
  }

  status(stack: string): Promise<StackStatus> {
    return this.#poller.status(stack)
  }

  starts(stack: string): Contents[] {
    return readStarts(this.#path('journal'), stack)
  }

  copies(volume: string): Promise<Copy[]> {
    return readCopies(this.lab, volume)
  }

  damageBackups(name: string, part: 'index' | 'data'): boolean {
    const files = repositoryFileList(join(this.#path('target'), 'volumes', name, part))
    for (const file of files) DAMAGE.lose(file)
    return files.length > 0
  }

  async powerOff(host: string): Promise<void> {
    await this.lab.kill(this.lab.host(host))
    await this.#untilNodes(`${host} is down`, (all) =>
      all.some(({ Description, Status }) => Description.Hostname === host && Status.State === 'down'),
    )
  }

  async powerOn(host: string): Promise<void> {
    await this.lab.start(this.lab.host(host))
    await this.#untilReady()
  }

  async newSwarm(): Promise<void> {
    for (const host of this.lab.plan.hosts) await this.#require(['swarm', 'leave', '--force'], host)
    await this.#formSwarm('--key-file')
  }

  async saveState(): Promise<void> {
    rmSync(this.#path('state'), { force: true })
    await this.#require(['swarm', 'backup', this.#path('state')])
  }

  async restoreState(): Promise<void> {
    await this.#require(['swarm', 'restore', '--force', '--advertise-addr', this.#manager.address, this.#path('state')])
    await this.#removeFormerManager()
  }

  async rebuild({ withVolumes }: { readonly withVolumes: boolean }): Promise<Outcome> {
    await this.#require(['swarm', 'leave', '--force'])
    const flags = ['--advertise-addr', this.#manager.address, '--key-file', this.#path('key')]
    if (!withVolumes) flags.push('--no-volumes')
    const outcome = await this.#shoal(['backup', 'rebuild', ...flags, this.#path('target')])
    if (!(await this.#get('/swarm'))) throw new Error(`backup rebuild has started no swarm: ${outcome.output}`)
    await this.#removeFormerManager()
    return outcome
  }

  async #formSwarm(keyFlag: '--output' | '--key-file'): Promise<void> {
    const { address } = this.#manager
    const settings = ['--volume-homes', '--dispatcher-heartbeat', HEARTBEAT]
    await this.#require(['swarm', 'init', '--advertise-addr', address, ...settings])
    const token = await this.#require(['swarm', 'join-token', '--quiet', 'worker'])
    await Promise.all(
      WORKERS.map((name) => this.#require(['swarm', 'join', '--token', token, address], this.lab.host(name))),
    )
    await this.#untilReady()
    await this.#require(['backup', 'target', 'add', keyFlag, this.#path('key'), 'main', this.#path('target')])
    if (keyFlag === '--output') {
      rmSync(join(this.#path('target'), 'swarm'), { recursive: true, force: true })
      await this.#createRepository('swarm')
    }
    // A rebuild needs a state of this swarm.
    await this.#require(['backup', 'run'])
  }

  /** Removes the node that the manager's host was before a restore, as the manual asks. */
  async #removeFormerManager(): Promise<void> {
    const isFormer = ({ Description, ManagerStatus }: NodeJson): boolean =>
      Description?.Hostname === MANAGER && !ManagerStatus?.Leader
    await this.#untilNodes('there is a leader', (all) => all.some(({ ManagerStatus }) => ManagerStatus?.Leader))
    for (const { ID } of (await nodes(this.#manager)).filter(isFormer))
      await until('the former manager is removed', NODE_TIMEOUT_S, () => this.#require(['node', 'rm', '--force', ID]))
    await this.#untilReady()
  }

  #untilReady(): Promise<void> {
    const isReady = ({ Status }: NodeJson): boolean => Status.State === 'ready'
    return this.#untilNodes('all nodes are ready', (all) => all.filter(isReady).length === HOSTS.length)
  }

  async #untilNodes(what: string, isMet: (all: readonly NodeJson[]) => boolean): Promise<void> {
    await until(what, NODE_TIMEOUT_S, async () => isMet(await nodes(this.#manager)))
  }

  /** Creates a repository before Shoal does, with a key that restic opens quickly. */
  async #createRepository(name: string): Promise<void> {
    const dir = join(this.#path('target'), name)
    const key = readFileSync(this.#path('key'), 'utf8').trim()
    if (!existsSync(dir)) await createFastRepository(dir, createHash('sha256').update(`${name}:${key}`).digest('hex'))
  }

  /** A path that all hosts have. */
  #path(name: 'journal' | 'target' | 'key' | 'state'): string {
    return join(this.lab.plan.dir, `copies-${name}`)
  }

  /** Returns null if the request fails. */
  #get<T>(path: string): Promise<T | null> {
    return call<T>(this.#manager.socket, 'GET', path).catch(() => null)
  }

  /** A command that does not end counts as failed. The checks then find what it has left. */
  #shoal(args: readonly string[], host = this.#manager): Promise<Outcome> {
    const timeout = setTimeout(COMMAND_TIMEOUT_MS, { ok: false, output: 'the command has not ended' }, { ref: false })
    return Promise.race([runInProcess(host.socket, args), timeout])
  }

  /** Returns the output of a command that has to succeed. */
  async #require(args: readonly string[], host = this.#manager): Promise<string> {
    const { ok, output } = await this.#shoal(args, host)
    if (!ok) throw new Error(`shoal ${args.join(' ')} has failed on ${host.name}: ${output}`)
    return output
  }
}
