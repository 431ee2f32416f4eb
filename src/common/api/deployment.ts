// Deployments of stacks, as the API serves them (docs/api.md, "Deployments").

import { invalid } from '../errors.js'
import type { ConditionJson } from '../rules/service-condition.js'
import { binarySize } from '../size.js'
import type { PhaseJson } from './project-plan.js'
import type { RehearsalJson } from './rehearsal.js'

/** The size of a deployment's request. */
export interface DeploymentSize {
  readonly services: number
  /** The number of networks, secrets and configs. */
  readonly resources: number
  readonly bytes?: number
}

/** The limits of one deployment (docs/reference/sizes.md, "Limits"). */
export const DEPLOYMENT_LIMITS = { services: 10_000, resources: 10_000, bytes: 128 * 1024 * 1024 } as const
/** How many objects one deploy of a deployer may create or change. Each is compared with all services. */
const DEPLOYER_OBJECTS_MAX = 2000

/** Checks the number of objects that a deployer's deploy creates or changes. @throws invalid `tooManyObjects` */
export function checkDeployerObjects(count: number): void {
  if (count > DEPLOYER_OBJECTS_MAX)
    throw invalid('tooManyObjects', `a deployer's stack can have at most ${DEPLOYER_OBJECTS_MAX} objects: split it`)
}

/** The limits of a deployment that is sent to the leader in one call. A larger one is sent in parts. */
export const SINGLE_CALL_LIMITS = { services: 1000, resources: 5000, bytes: 8 * 1024 * 1024 } as const

/** How long the leader may take to accept a deployment above those, in ms. */
export const LARGE_ACCEPT_TIMEOUT_MS = 15 * 60_000
/** How long a deployment waits for a service that is blocked, in ms. A node may be about to return. */
export const BLOCKED_TIMEOUT_MS = 30_000

/** How long a deploy or rollback without a timeout waits for running jobs or a closed stack, in ms. */
export const JOB_WAIT_MS = 10 * 60_000
/** The code and the HTTP status of the error with which a project's deploy or rollback has to wait, and then to plan again. */
export const STACK_BUSY = 'stackBusy'
export const STACK_BUSY_STATUS = 423

/** The last line of the error of a deployment that has failed only because a port is still closed. */
export const STILL_STARTING = 'nothing is stopped or rolled back, since the task may be in a migration'

/** The states of a deployment. This list and the next two are in the order of the enums in proto/stacks.proto. */
export const DEPLOYMENT_STATES = [
  'running',
  'rolling_back',
  'succeeded',
  'failed',
  'rolled_back',
  'rollback_failed',
  'superseded',
  'cancelled',
] as const
export const STEP_ACTIONS = ['keep', 'create', 'update', 'replace', 'remove'] as const
export const STEP_STATES = ['pending', 'releasing', 'applied', 'converged', 'failed', 'skipped'] as const
/** The results of a writable path, in the order of `PathResult`. */
export const PATH_RESULTS = ['pending', 'installed', 'unchanged', 'not_rolled_back', 'failed', 'unknown'] as const

/** What a deployment has done with a project's writable path. */
export interface PathJson {
  readonly Volume: string
  readonly Result: (typeof PATH_RESULTS)[number]
  /**
   * A message that says which files the volume has, and where the others are. It is "" if there is nothing to report.
   */
  readonly Message: string
}

export interface DeploymentJson {
  readonly ID: string
  readonly CreatedAt: string | undefined
  readonly Author: string
  readonly State: (typeof DEPLOYMENT_STATES)[number]
  readonly Error: string
  readonly RollbackError: string
  /** The restore of a rollback with data. `ID` is also that of the restore point with the replaced data. */
  readonly DataRestore?: { readonly ID: string; readonly Volumes: readonly string[]; readonly Complete: boolean }
  /**
   * The revision to which a rollback with data would undo the ended deployment, if there is one. Lists omit the field.
   */
  readonly DataRevision?: number
  /** The cause of the problem `data_release_mismatch`, if the deployment's rollback has left one. Lists omit the field. */
  readonly DataMismatch?: string
  /** The pages that have failed in production, such as "shop.example.com/cart: status 500". */
  readonly FailedPages?: readonly string[] | undefined
  /** The results of the writable paths. The field is absent if the deployment concerns none. */
  readonly Paths?: readonly PathJson[]
  /** The phases of a project's deployment that does more than update services. Some go on after it has ended. */
  readonly Phases?: readonly PhaseJson[]
  /** The rehearsal, if the deployment is a `shoal deploy --rehearse`. */
  readonly Rehearsal?: RehearsalJson
  /** The steps of the services. Lists omit the field. */
  readonly Services?: readonly StepJson[]
  /** Once a rollback has begun, `Services` has its steps, and this field has those of the deploy. Lists omit the field. */
  readonly DeployServices?: readonly StepJson[]
  /** The version of the cluster's state that was read. Present if the request has the parameter `after`. */
  readonly Version?: number
  /** How long such a request has waited for another version, in ms. */
  readonly WaitedMs?: number
}

/** The longest time that a request with `after` waits, in ms. Some conditions change with time alone. */
export const DEPLOYMENT_WAIT_MAX_MS = 1000

export interface StepJson {
  readonly Name: string
  readonly Action: (typeof STEP_ACTIONS)[number]
  readonly State: (typeof STEP_STATES)[number]
  readonly DependsOn: readonly string[]
  readonly Message: string
  readonly Condition: ConditionJson | undefined
}

/** The response of `GET /shoal/stacks/NAME/capabilities`, which the command of 0.9.0 requests. */
export interface CapabilitiesJson {
  /** Whether this manager accepts `CompletePaths` and `IncompletePaths` in a deployment's `Checkout`. */
  readonly CompletePaths: boolean
}

/** Returns the warning of a step whose service a forced cancel has not waited for. */
export const notAwaitedText = (service: string): string =>
  `${service} has its earlier specification, but was not ready yet: see shoal service ps ${service}`

/** Describes the limit that a deployment exceeds, or returns "" if it exceeds none. */
export function exceededStackLimit(
  stack: string,
  { services, resources, bytes = 0 }: DeploymentSize,
  limits: Required<DeploymentSize>,
): string {
  const exceeded = (count: number, limit: number, what: string): string =>
    count > limit ? `stack ${stack} has ${count} ${what}, more than the limit of ${limit}` : ''
  if (bytes > limits.bytes)
    return `the deploy of stack ${stack} has ${binarySize(bytes)}, more than the limit of ${binarySize(limits.bytes)}`
  return (
    exceeded(services, limits.services, 'services') ||
    exceeded(resources, limits.resources, 'networks, secrets and configs')
  )
}

/** Checks that a deployment is within the limits of a stack. @throws invalid `limitExceeded` */
export function checkStackSize(stack: string, size: DeploymentSize): void {
  const exceeded = exceededStackLimit(stack, size, DEPLOYMENT_LIMITS)
  if (exceeded) throw invalid('limitExceeded', `${exceeded}: divide it into several stacks`)
}

/** The body of `POST /shoal/stacks/NAME/deployments/refusal`. */
export interface RefusalJson {
  /** Why the command has ended before it could start a deployment. */
  readonly Message: string
}
