import { intBetween, type Rng } from '../../../../../src/common/index.js'
import { pick } from '../../../../integration/operations/generator.js'
import type { Checkout } from '../checkout.js'
import { deployerOf } from '../checks/deployers.js'
import { chance } from '../draw-project.js'
import type { StackModel } from '../model/stack.js'
import type { Operator } from '../operator.js'
import type { State } from '../pairs.js'
import { isAbsolute, mountsOf, type Project } from '../project.js'
import type { Perform } from '../run.js'
import type { CommandStep, Disturbance, Fault } from '../steps.js'
import type { Command } from '../terminal.js'

/** An action that people take on a project, in one or more steps. */
export interface Action {
  readonly name: string
  /** The features of the manager that only this simulation has actions for. */
  readonly features?: readonly string[]
  /** The lasting state that it may bring about. It is drawn more often while that state has missing pairs. */
  readonly enters?: State
  /** How often it is drawn, relative to the others. 0 or false if it has nothing to act on. */
  weight(team: Team): number | false
  /** How often a service is restarted afterwards. It is higher for the actions that exchange a volume's data. */
  readonly restartChance?: number
  /** Runs the action, and returns whether it has taken effect. */
  run(team: Team): Promise<boolean>
}

/** How often something comes in between, for each command that changes a stack. */
export interface Rates {
  readonly fault: number
  readonly signal: number
  readonly command: number
  readonly writes: number
}

const FAULTS = [
  ...[
    'election',
    'election',
    'power-off',
    'power-off',
    'daemon crash',
    'freeze',
    'isolation',
    'partition',
    'one-way partition',
  ],
  ...['packet loss', 'full disk', 'full disk', 'stalled disk', 'container exit', 'dead registry'],
]

export const drawFault = (rng: Rng): Fault => ({
  name: pick(rng, FAULTS),
  seconds: pick(rng, [intBetween(rng, 1, 8), intBetween(rng, 1, 8), intBetween(rng, 10, 35), intBetween(rng, 65, 90)]),
  victim: pick(rng, ['leader', 'any']),
  seed: intBetween(rng, 1, 999),
})

/** The people who work on one project, as the actions see them. */
export class Team {
  /** The names of their checkouts. They work in the last one. */
  readonly checkouts: string[]
  /** The steps that correct a bad release. */
  corrections: (() => Promise<unknown>)[] = []
  /** The host that their context names for the commands of Compose. */
  readonly composeHost: string
  hasBackup = false
  /** The node that loses the managers before the team's next command that goes to the cluster. */
  isolatedHost: string | null = null
  /** The number of requests that a command has last sent, by its first word. */
  readonly #requests = new Map<string, number>()

  constructor(
    readonly name: string,
    /** Whether most of its commands are those of a deployer. */
    readonly hasDeployer: boolean,
    readonly cluster: {
      readonly operator: Operator
      readonly perform: Perform
      readonly rng: Rng
      readonly rates: Rates
    },
  ) {
    this.checkouts = [`ann/${name}`]
    this.composeHost = chance(this.rng, 0.7) ? 'm1' : pick(this.rng, this.hosts)
  }

  get rng(): Rng {
    return this.cluster.rng
  }

  get perform(): Perform {
    return this.cluster.perform
  }

  get hosts(): string[] {
    return this.cluster.operator.sim.hosts.map(({ name }) => name)
  }

  get managers(): string[] {
    return this.hosts.filter((name) => name.startsWith('m'))
  }

  /** The team's latest checkout, or undefined once a known fault has ended the project. */
  get checkout(): Checkout | undefined {
    return this.cluster.operator.checkouts.get(this.checkouts.at(-1)!)
  }

  get project(): Project {
    return this.checkout?.project ?? { name: this.name, services: { web: {} } }
  }

  /** How the project gets the image that its services share, if they do. */
  get sharedImage(): 'pulled' | 'built' | undefined {
    return this.project.services.web?.image
  }

  get stack(): StackModel {
    return this.cluster.operator.model.stack(this.name)
  }

  /** The other stacks that have volumes. */
  get others(): StackModel[] {
    return [...this.cluster.operator.model.stacks.values()].filter(
      (other) => other.name !== this.name && other.volumes.size > 0,
    )
  }

  /** The deployed services that run until they are stopped, by their names in the project. */
  get servers(): string[] {
    return [...new Set(this.stack.current.filter(({ definition }) => !definition.kind).map(({ service }) => service))]
  }

  /** The group, and the volumes that the plans have named. */
  get volumes(): string[] {
    const { volumes, group } = this.stack
    return volumes.size > 0 ? [group, ...volumes.keys()] : []
  }

  get hasPoints(): boolean {
    return (
      this.volumes.length > 0 &&
      this.stack.current.some(({ protection }) => /^\d/.test(protection['shoal.restore-points'] ?? ''))
    )
  }

  /** The relative paths that the checkout's project mounts writable. */
  get writablePaths(): string[] {
    const mounts = Object.entries(this.project.services).flatMap(([name, service]) => mountsOf(name, service))
    const paths = mounts
      .filter((m) => !m.isReadOnly && !isAbsolute(m.source) && m.source.startsWith('./'))
      .map((m) => m.source)
    return paths.filter((path) => !paths.some((other) => path.startsWith(`${other}/`)))
  }

  async setProject(project: Project): Promise<void> {
    await this.perform({ compose: this.checkouts.at(-1)!, ...project })
  }

  async edit(path: string, text?: string, megabytes?: number): Promise<void> {
    await this.perform({
      edit: path,
      in: this.checkouts.at(-1)!,
      ...(text !== undefined && { text }),
      ...(megabytes && { megabytes }),
    })
  }

  /** Runs a command as root, without any disturbance. Returns null if it was skipped. */
  async admin(shoal: string, options: Partial<CommandStep> = {}): Promise<Command | null> {
    const isolated = shoal.startsWith('protect') || options.whileOff ? null : this.isolatedHost
    if (isolated) this.isolatedHost = null
    const isolation = isolated && { whileIsolated: isolated, ...(options.on === isolated && { on: undefined }) }
    const result = await this.perform({ shoal, in: this.checkouts.at(-1)!, ...options, ...isolation })
    if (typeof result === 'boolean') return null
    if (!result.isDisturbed) this.#requests.set(shoal.split(' ', 2).join().replace(/,-.*/, ''), result.requests)
    return result
  }

  /** Runs a command as the team usually does, through any manager, and sometimes with a disturbance. */
  shoal(line: string, options: Partial<CommandStep> = {}): Promise<Command | null> {
    const { rng, rates } = this.cluster
    const kind = (['fault', 'signal', 'command'] as const).find((key) => chance(rng, rates[key]))
    return this.admin(line, {
      ...this.caller(),
      ...(chance(rng, rates.writes) && { writes: true }),
      ...(kind && { meanwhile: this.disturbance(line, kind) }),
      ...options,
    })
  }

  /** A manager and a user. */
  caller(): Pick<CommandStep, 'on' | 'as'> {
    const on = chance(this.rng, 0.6) ? 'm1' : pick(this.rng, this.managers)
    return {
      ...(on !== 'm1' && { on }),
      ...(this.hasDeployer && chance(this.rng, 0.9) && { as: deployerOf(this.name) }),
    }
  }

  disturbance(line: string, kind: 'fault' | 'signal' | 'command'): Disturbance {
    const { rng, name } = this
    const request = intBetween(
      rng,
      1,
      this.#requests.get(line.split(' ', 2).join().replace(/,-.*/, '')) ?? (line.startsWith('deploy') ? 40 : 8),
    )
    if (kind === 'fault') return { request, fault: drawFault(rng) }
    if (kind === 'signal') return { request, signal: pick(rng, ['INT', 'KILL']) }
    const commands = [
      'volume prune --retired --force',
      'volume prune --all --force',
      'image prune --all --force',
      `stack cancel ${name}`,
      `service restart ${name}_web`,
      `backup run --stack ${name}`,
      `volume move ${this.stack.group} ${pick(rng, this.hosts)}`,
    ]
    return { request, shoal: pick(rng, commands) }
  }

  /** Whether a command of the team succeeds. */
  async succeeds(line: string, options?: Partial<CommandStep>): Promise<boolean> {
    return (await this.shoal(line, options))?.status === 0
  }

  /** Makes the tasks write to their data, and seldom to their configuration. The row in `largePath` has 11 MB. */
  async write(by?: 'one-off' | 'compose', largePath?: string): Promise<boolean> {
    const { rng, name, stack } = this
    let hasWritten = false
    const written = new Set<string>()
    for (const { service, definition } of by === 'compose' ? stack.composeReleases : stack.current)
      for (const { source, target, isReadOnly } of mountsOf(service, definition)) {
        const isData = target.startsWith('/data/') || target.endsWith('/media')
        if (isReadOnly || definition.kind || written.has(source) || !chance(rng, isData ? 0.9 : 0.03)) continue
        written.add(source)
        const megabytes = isData && source === largePath ? { megabytes: 11 } : {}
        hasWritten =
          !!(await this.perform({ write: target, stack: name, service, ...(by && { by }), ...megabytes })) || hasWritten
      }
    return hasWritten
  }
}
