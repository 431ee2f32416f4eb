// Carries out the takeover in a project's record, one state at a time (docs/internals/projects.md, "Takeover").
// Each request can be repeated, so a new leader starts the present state over.
import {
  type Deployment,
  PhaseState,
  type Service,
  type Takeover,
  type TakeoverContainer,
  type TakeoverCopy,
  type TakeoverHost,
  TakeoverState,
} from '#proto'
import type { ComposeResources } from '../../../common/api/compose-host.js'
import type { PhaseName } from '../../../common/api/project-plan.js'
import { conflict, ShoalError } from '../../../common/index.js'
import { isOfProject } from '../../../common/rules/listening.js'
import type { SourceContents, VersionInfo } from '../../../common/rules/volume-source.js'
import { humanSize } from '../../../common/size.js'
import { isLostNode, stackOf } from '../../objects/index.js'
import { phaseNamed } from '../../project-policy/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import { stopWriters } from '../../volume-model/index.js'
import { locateSourceForPhase } from '../../volumes/locate-source.js'
import { auditedUpdate } from '../stacks/audit.js'
import type { DeploymentModules } from '../stacks/contract.js'
import { nameOf } from '../stacks/steps.js'
import { askNode, composePath, type NodeModules, type NodeRequest, sourcePath } from './nodes.js'
import { isOpen, withPhase } from './phases.js'
import { updateRecord } from './record.js'

const { TAKEOVER_STOPPING, TAKEOVER_COPYING, TAKEOVER_DEPLOYING, TAKEOVER_REMOVING, TAKEOVER_UNDOING } = TakeoverState
const { PHASE_RUNNING, PHASE_SUCCEEDED, PHASE_FAILED } = PhaseState
/** How often the state of the cluster is checked, and the progress of a copy is stored, in ms. */
const POLL_MS = 200
const PROGRESS_MS = 5000

/** A single attempt to carry out the present state of a takeover. */
export class TakeoverAttempt {
  /** The node with the containers. */
  readonly #host: TakeoverHost

  constructor(
    private readonly modules: DeploymentModules & NodeModules,
    private readonly stack: string,
    private readonly takeover: Takeover,
    private readonly signal: AbortSignal,
  ) {
    this.#host = takeover.hosts[0]!
  }

  /** Stores the next state, or the failure. @throws if the attempt should be repeated */
  async run(): Promise<void> {
    const { state } = this.takeover
    try {
      if (state === TAKEOVER_STOPPING) await this.#stop()
      else if (state === TAKEOVER_COPYING) await this.#copy()
      else if (state === TAKEOVER_REMOVING) await this.#remove()
      else if (state === TAKEOVER_UNDOING) await this.#undo()
    } catch (caught) {
      this.signal.throwIfAborted()
      const { kind, code, message } = ShoalError.from(caught)
      const nodes = this.takeover.hosts.map(({ nodeId }) => this.modules.store.view().get('node', nodeId))
      // An undo waits for a host that is down, since nothing else would start its containers.
      const isAway = state === TAKEOVER_UNDOING ? !nodes[0] : nodes.some((node) => isLostNode(node))
      if (code !== 'nodeRefused' && kind !== 'conflict' && !isAway) throw caught
      await this.#fail(isAway ? `${this.#host.hostname} is down` : message)
    }
  }

  async #stop(): Promise<void> {
    const { hostname, containers } = this.#host
    if (containers.length > 0) await this.#report('takeover', `Stopping the containers of "compose up" on ${hostname}`)
    for (const host of this.takeover.hosts) {
      for (const group of byStartOrder(host.containers).reverse()) await this.#change(host, 'stop', group)
      await this.#change(host, 'stop', [], host.networks)
    }
    await this.#write(() => ({ ...this.takeover, state: TAKEOVER_COPYING }))
  }

  async #copy(): Promise<void> {
    const { nodeId } = this.#host
    const skipped = this.takeover.copies.filter(({ version }) => version === '')
    if (skipped.length > 0) {
      const { Containers } = await this.#ask<ComposeResources>({ nodeId, path: composePath(this.stack) })
      const written = skipped.find(({ containerId, destination }) =>
        Containers.find(({ ID }) => ID === containerId)?.Mounts.some(
          (m) => m.Destination === destination && !m.IsEmpty,
        ),
      )
      if (written) throw conflict('written', `a container has written to ${written.description} meanwhile`)
    }
    for (const copy of this.takeover.copies.filter(({ version, isDone }) => version !== '' && !isDone)) {
      await this.#import(copy)
      await this.#write((_, takeover) => ({
        ...takeover,
        copies: takeover.copies.map((other) => (other.volume === copy.volume ? { ...other, isDone: true } : other)),
      }))
    }
    await this.#write((tx, takeover) => {
      const { containers, hostname } = this.#host
      const message = containers.length > 0 ? `Stopped the containers of "compose up" on ${hostname}` : ''
      this.#setPhase(tx, 'takeover', PHASE_SUCCEEDED, message)
      return { ...takeover, state: TAKEOVER_DEPLOYING }
    })
  }

  async #import({ volume: name, version, containerId, destination, description, info }: TakeoverCopy): Promise<void> {
    const { store, clock } = this.modules
    const { nodeId, hostname } = this.#host
    const { node, volume } = locateSourceForPhase(store.view(), name)
    if (node?.id !== nodeId || !volume) throw conflict('volumeElsewhere', `volume ${name} is not on ${hostname}`)
    const isInstalled = async (): Promise<boolean> =>
      (await this.#ask<SourceContents>({ nodeId, path: sourcePath(name) })).Version?.ID === version
    if (await isInstalled()) return
    await this.#report('takeover', `Copying ${description}`)
    let shownMs = clock.monotonic()
    const owner = new URLSearchParams({ volumeId: volume.id, generation: String(volume.generation) })
    await this.#ask({
      nodeId,
      path: `${sourcePath(name)}/${version}/import?${owner}`,
      body: { ...(JSON.parse(info) as object), Container: containerId, Destination: destination },
      onLine: ({ progressDetail }) => {
        if (clock.monotonic() - shownMs < PROGRESS_MS) return
        shownMs = clock.monotonic()
        const copied = humanSize((progressDetail as { current?: number } | undefined)?.current ?? 0, 3)
        this.#report('takeover', `Copying ${description}: ${copied}`).catch(() => {})
      },
    }).catch((cause: ShoalError) => {
      throw cause.code === 'nodeRefused'
        ? conflict('notCopied', `failed to copy ${description}: ${cause.message}`)
        : cause
    })
    if (!(await isInstalled())) throw new Error('the connection ended before the copy')
  }

  async #remove(): Promise<void> {
    for (const host of this.takeover.hosts) await this.#change(host, 'remove', host.containers)
    const names = this.takeover.hosts.flatMap(({ containers }) => containers.map(({ name }) => name)).sort()
    await this.#end('cleanup', PHASE_SUCCEEDED, names.length > 0 ? `Removed the containers ${names.join(', ')}` : '')
  }

  async #undo(): Promise<void> {
    const host = this.#host
    if (host.containers.length === 0) return this.#end('undo', PHASE_SUCCEEDED, '')
    await this.#removeStack()
    const running = host.containers.filter(({ wasRunning }) => wasRunning)
    await this.#change(host, 'start', [], host.networks)
    for (const group of byStartOrder(running)) await this.#change(host, 'start', group)
    const state =
      running.length > 0
        ? `run again on ${host.hostname}`
        : `are still stopped. To start them, run "shoal compose up -d" on ${host.hostname}`
    await this.#end('undo', PHASE_SUCCEEDED, `The takeover was undone, and the containers of ${this.stack} ${state}.`)
  }

  /** Removes the services and networks. It waits for their tasks and one-off tasks, which write to the containers' named volumes. */
  async #removeStack(): Promise<void> {
    const { store, clock, writer } = this.modules
    const { stack } = this
    const author = this.#deployment(store.view()) ?? { stack, author: '', client: null }
    const isOwn = ({ spec }: Service): boolean => stackOf(spec) === stack && isOfProject(spec?.task)
    for (const { id, spec } of store.view().list('service').filter(isOwn))
      await auditedUpdate(this.modules, author, (tx) => {
        const service = tx.get('service', id)
        if (!service || service.pendingDelete) return []
        writer.removeService(tx, service, null)
        return [{ action: 'service remove', object: nameOf(spec) }]
      })
    const hasTasks = (view: ReadView): boolean =>
      stopWriters(view, [{ stops: { stack } }]).running.some(
        ({ oneOff, serviceId }) => view.get('service', oneOff?.serviceId ?? serviceId)?.pendingDelete ?? true,
      )
    while (hasTasks(store.view())) await clock.sleep(POLL_MS, this.signal)
    for (const { id, spec, pendingDelete } of store.view().list('network'))
      if (stackOf(spec) === stack && !pendingDelete) await writer.remove('network', id, null)
  }

  async #fail(cause: string): Promise<void> {
    const { hostname } = this.#host
    switch (this.takeover.state) {
      case TAKEOVER_REMOVING:
        return this.#end(
          'cleanup',
          PHASE_FAILED,
          `failed to remove the stopped containers: ${cause}. Run "shoal compose rm" on ${hostname}`,
        )
      case TAKEOVER_UNDOING:
        return this.#end(
          'undo',
          PHASE_FAILED,
          `failed to start the containers again: ${cause}. Run "shoal stack rm ${this.stack}", and then "shoal compose up -d" on ${hostname}`,
        )
      default:
        return this.#write((tx, takeover) => {
          this.#setPhase(tx, 'takeover', PHASE_FAILED, `the takeover on ${hostname} failed: ${cause}`)
          return takeover
        })
    }
  }

  #end(phase: 'cleanup' | 'undo', state: PhaseState, message: string): Promise<void> {
    return this.#write((tx, { copies }) => {
      const stale = phase === 'undo' ? copies.filter(({ version }) => version !== '') : []
      const replaced = stale
        .filter(({ info, isDone }) => isDone && (JSON.parse(info) as VersionInfo).Replaces)
        .map(
          ({ volume }) =>
            `\nThe data that volume ${volume} had before is a retired copy: shoal volume cp --retired ${volume}:/ DIRECTORY`,
        )
      const earlier = phase === 'undo' ? tx.get('projectRecord', this.stack)!.staleVersions : []
      updateRecord(tx, this.stack, { staleVersions: [...earlier, ...stale.map(({ version }) => version)] })
      const deployment = this.#deployment(tx)
      const mayHaveRun = phase === 'undo' && deployment && phaseNamed(deployment, 'takeover')?.state === PHASE_SUCCEEDED
      const left = mayHaveRun ? copies.map(unreturnedWritesLine) : []
      this.#setPhase(tx, phase, state, message + [...left, ...replaced].join(''))
      return null
    })
  }

  #change(
    { nodeId }: TakeoverHost,
    verb: 'stop' | 'start' | 'remove',
    containers: readonly TakeoverContainer[],
    networks: readonly string[] = [],
  ): Promise<unknown> {
    const body = {
      Containers: containers.map(({ id }) => id),
      Networks: networks.map((text) => JSON.parse(text) as object),
    }
    return this.#ask({ nodeId, path: `${composePath(this.stack)}/${verb}`, body })
  }

  #ask<T>(request: NodeRequest): Promise<T> {
    return askNode(this.modules, { ...request, signal: this.signal })
  }

  #deployment(view: ReadView): Deployment | null {
    return view.get('deployment', this.takeover.deploymentId)
  }

  #setPhase(tx: Transaction, name: PhaseName, state: PhaseState, message: string): void {
    const deployment = this.#deployment(tx)
    const phase = deployment && phaseNamed(deployment, name)
    if (phase && isOpen(phase)) tx.update('deployment', withPhase(deployment, name, { state, message }))
  }

  #report(name: PhaseName, message: string): Promise<void> {
    return this.#write((tx, takeover) => {
      this.#setPhase(tx, name, PHASE_RUNNING, message)
      return takeover
    })
  }

  /** Changes the takeover, unless the deployment's end has given it another state meanwhile. */
  #write(change: (tx: Transaction, takeover: Takeover) => Takeover | null): Promise<void> {
    return this.modules.store.update((tx) => {
      const takeover = tx.get('projectRecord', this.stack)?.takeover
      if (takeover?.deploymentId === this.takeover.deploymentId && takeover.state === this.takeover.state)
        updateRecord(tx, this.stack, { takeover: change(tx, takeover) })
    })
  }
}

/** Says where the writes of the stack's tasks are after an undo. The containers mount what they had before the copy. */
const unreturnedWritesLine = ({ description, volume }: TakeoverCopy): string =>
  `\n${description} is as it was before the deploy. What the new tasks have written there is only in volume ${volume}. Save it before the next deploy: shoal volume cp ${volume}:/ DIRECTORY`

/** Groups containers so that each group depends only on earlier ones. */
const byStartOrder = (containers: readonly TakeoverContainer[]): TakeoverContainer[][] =>
  [...new Set(containers.map(({ startOrder }) => startOrder))].map((order) =>
    containers.filter(({ startOrder }) => startOrder === order),
  )
