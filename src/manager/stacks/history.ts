import type * as grpc from '@grpc/grpc-js'
import {
  type Caller,
  type Deployment,
  DeploymentState,
  type DeployRequest,
  Empty,
  StackCheckpoint,
  StackCheckpointRequest,
  type StackRevision,
  Stacks,
} from '#proto'
import { invalid, runInSlices, unavailable } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import type { Loop } from '../feature/index.js'
import { isUnknownMethod, type LeaderCallModules, LeaderCalls } from '../leader/index.js'
import { clusterMs, requireManagers } from '../objects/index.js'
import { requireStack } from '../stack-policy/index.js'
import type { ReadView } from '../store/index.js'
import { requireFeatures, validateDeployment } from './accept.js'
import type { DeploymentModules } from './contract.js'
import { interrupt } from './end.js'
import { RevisionRecorder } from './recorder.js'
import { revisionsOf } from './revisions.js'
import { DeploymentRunner } from './runner.js'
import { type DeploymentStatus, deploymentStatus } from './status.js'

const DESCRIPTION_LENGTH_MAX = 100

export interface HistoryModules extends LeaderCallModules, DeploymentModules {
  /** Resolves when this replica has everything that was committed before. */
  readonly readBarrier: (signal?: AbortSignal) => Promise<void>
}

interface LeaderLoops {
  readonly recorder: RevisionRecorder
  readonly runner: DeploymentRunner
}

/** The revisions and deployments of stacks, on any manager. */
export class StackHistory {
  readonly #calls: LeaderCalls<typeof Stacks>
  #loops: LeaderLoops | null = null

  constructor(private readonly modules: HistoryModules) {
    this.#calls = new LeaderCalls(modules, Stacks, {
      Checkpoint: async (request) => {
        if (request.stack === '') throw invalid('noStack', 'a stack name is required')
        const description = printable(request.description, DESCRIPTION_LENGTH_MAX)
        await this.#leader().recorder.checkpoint({ ...request, description }, request.author)
        return Empty.create()
      },
      Deploy: async (request) => ({ warnings: await this.#leader().runner.accept(request) }),
      DryRunDeploy: async (request) => {
        // Only then has this manager applied all earlier commits.
        this.#leader()
        return { warnings: await validateDeployment(modules, request) }
      },
      CancelDeployment: async ({ stack, caller }) => {
        requireStack(caller, stack)
        await modules.store.update((tx) =>
          interrupt(tx, stack, DeploymentState.DEPLOYMENT_CANCELLED, 'another command', caller),
        )
        return Empty.create()
      },
    })
  }

  startLoops(): Loop {
    const loops = { recorder: new RevisionRecorder(this.modules), runner: new DeploymentRunner(this.modules) }
    this.#loops = loops
    return {
      stop: () => {
        this.#loops = null
        loops.recorder.stop()
        return loops.runner.stop()
      },
    }
  }

  /** The oldest first. The last one has the stack's services as they are, apart from scaling. */
  async revisions(stack: string): Promise<readonly StackRevision[]> {
    await this.checkpoint(StackCheckpointRequest.create({ stack, checkpoint: StackCheckpoint.CHECKPOINT_FLUSH }))
    return revisionsOf(await this.#view(), stack)
  }

  /** Marks the beginning or end of a deploy. */
  async checkpoint(request: Omit<StackCheckpointRequest, 'author'>, caller: Caller | null = null): Promise<void> {
    requireStack(caller, request.stack)
    await this.#calls.call('Checkpoint', { ...request, author: caller?.user ?? '' })
  }

  /** Starts a deployment, and returns warnings. */
  async deploy(request: DeployRequest): Promise<readonly string[]> {
    requireFeatures(await this.#view(), this.modules.writer, request)
    return (await this.#calls.call('Deploy', request)).warnings
  }

  /** Returns or throws what `deploy` would, and changes nothing. Null if the leader is too old for that. */
  async dryRun(request: DeployRequest): Promise<readonly string[] | null> {
    requireFeatures(await this.#view(), this.modules.writer, request)
    try {
      return (await this.#calls.read('DryRunDeploy', request)).warnings
    } catch (e) {
      if (isUnknownMethod(e)) return null
      throw e
    }
  }

  async cancelDeployment(stack: string, caller: Caller | null): Promise<void> {
    await this.#viewOfDeployments()
    await this.#calls.call('CancelDeployment', { stack, caller })
  }

  /** The oldest first. */
  async deployments(stack: string): Promise<readonly Deployment[]> {
    return (await this.#viewOfDeployments()).list('deployment').filter((d) => d.stack === stack)
  }

  async deployment(stack: string, id: string): Promise<DeploymentStatus> {
    const view = await this.#viewOfDeployments()
    return runInSlices(deploymentStatus(view, stack, id, clusterMs(this.modules.store.now())), this.modules)
  }

  /** @throws conflict if the managers cannot run deployments */
  async #viewOfDeployments(): Promise<ReadView> {
    const view = await this.#view()
    requireManagers(view, 'deployments', 'a deployment')
    return view
  }

  async #view(): Promise<ReadView> {
    const { link, readBarrier, store } = this.modules
    await link.read(readBarrier, (_, signal) => readBarrier(signal))
    return store.view()
  }

  #leader(): LeaderLoops {
    if (!this.#loops) throw unavailable('notLeader', 'this manager is not the leader')
    return this.#loops
  }

  handlers(): grpc.UntypedServiceImplementation {
    return this.#calls.handlers()
  }
}
