import type * as grpc from '@grpc/grpc-js'
import {
  type Caller,
  Empty,
  ServiceSpec,
  type StackAllowlist,
  type StackGrant,
  StackPolicy,
  type UpdateGrantsRequest,
} from '#proto'
import { forbidden } from '../../common/index.js'
import type { ApiModules } from '../feature/index.js'
import { fullTag } from '../images/stored-tags.js'
import { LeaderCalls } from '../leader/index.js'
import { authorizeService } from './authorize.js'
import { isRestricted, mayDeploy, requireAdmin } from './caller.js'
import { allowlistsOf, isGrantedTo, parseGrant, revokeCommand, updateGrants } from './grants.js'
import { authorizeImage, type ImageUse, imageOwner } from './images.js'
import { otherOwners } from './owners.js'
import { checkPlannedStack, type PlannedStack } from './preflight.js'
import { collisionWarnings } from './stack-names.js'

type Modules = Pick<ApiModules, 'store' | 'link' | 'authorise' | 'readBarrier'>

/** The grants of stacks and the checks of deployers, on any manager. */
export class StackPolicyControl {
  readonly #calls: LeaderCalls<typeof StackPolicy>

  constructor(private readonly modules: Modules) {
    this.#calls = new LeaderCalls(modules, StackPolicy, {
      UpdateGrants: async (request) => {
        await modules.store.update((tx) => {
          updateGrants(tx, request)
        })
        return Empty.create()
      },
    })
  }

  /** The stack's own grants, and those of the patterns that match it. */
  async allowlists(stack: string): Promise<readonly StackAllowlist[]> {
    await this.#catchUp()
    return allowlistsOf(this.modules.store.view(), stack)
  }

  /** Changes the grants of a stack. @throws invalid `badGrant`; notFound `noSuchGrant` */
  async updateGrants(request: UpdateGrantsRequest, caller: Caller | null): Promise<void> {
    requireAdmin(caller, 'change the grants of a stack')
    await this.#calls.call('UpdateGrants', request)
  }

  /** Returns warnings about grants that a stack is about to get: what other stacks own, and stacks with overlapping names. */
  async grantWarnings(stack: string, grants: readonly StackGrant[]): Promise<string[]> {
    await this.#catchUp()
    const view = this.modules.store.view()
    const shared = grants.map(parseGrant).flatMap((grant) => {
      const owners = otherOwners(view, stack, grant)
      if (owners.length === 0) return []
      return `${grant.kind} ${grant.value} belongs to stack ${owners.join(', ')}, and ${stack} may now use it too. To undo that: ${revokeCommand(stack, grant)}`
    })
    return [...shared, ...(view.get('stackAllowlist', stack) ? [] : collisionWarnings(view, stack))]
  }

  /** Returns the stack that owns an image, and whether one of the caller's stacks may use it; null if it has no owner. */
  async imageOwner(reference: string, caller: Caller | null): Promise<{ stack: string; isAllowed: boolean } | null> {
    if (isRestricted(caller)) await this.#catchUp()
    const view = this.modules.store.view()
    const stack = imageOwner(view, reference)
    if (stack === null) return null
    const isAllowed =
      !isRestricted(caller) || mayDeploy(caller, stack) || isGrantedTo(view, caller, 'image', fullTag(reference))
    return { stack, isAllowed }
  }

  /**
   * Checks an image that a deployer's route or build reads.
   *
   * @param reader the user of a route, who may also read the images of their other stacks; null for a build
   * @throws forbidden `otherStack`
   */
  async authorizeImage(use: ImageUse, reader: Caller | null): Promise<void> {
    await this.#catchUp()
    authorizeImage(this.modules.store.view(), use, reader)
  }

  /** The project whose build has given a name this image, also if that is no stack. Undefined for any other image. */
  imageProject(name: string, digest: string): string | undefined {
    const tag = this.modules.store.view().get('imageTag', fullTag(name))
    return (tag?.digest === digest && tag.project) || undefined
  }

  /**
   * Checks a planned stack against the policy, and changes nothing. @throws forbidden, with every setting that the
   * leader would refuse
   */
  async check(planned: PlannedStack, caller: Caller | null): Promise<void> {
    if (!isRestricted(caller)) return
    await this.#catchUp()
    checkPlannedStack(this.modules.store.view(), caller, planned)
  }

  /** Checks an exec, attach or file copy. `taskId` is empty for a container without a task. @throws forbidden */
  async authorizeEntry(taskId: string, caller: Caller | null): Promise<void> {
    if (!isRestricted(caller)) return
    await this.#catchUp()
    const view = this.modules.store.view()
    const task = view.get('task', taskId)
    const spec = task && view.get('service', task.serviceId)?.spec
    if (!task || !spec)
      throw forbidden('otherStack', `user ${caller.user} may enter only the containers of their stacks' services`)
    authorizeService(view, caller, spec, 'enter')
    // During an update, or after a failed one, a task runs an earlier specification.
    const endpoint = task.endpoint?.spec ?? null
    const ofTask = ServiceSpec.create({ annotations: task.serviceAnnotations, task: task.spec, endpoint })
    authorizeService(view, caller, ofTask, 'enter this task of')
  }

  handlers(): grpc.UntypedServiceImplementation {
    return this.#calls.handlers()
  }

  #catchUp(): Promise<void> {
    const { link, readBarrier } = this.modules
    return link.read(readBarrier, (_, signal) => readBarrier(signal))
  }
}
