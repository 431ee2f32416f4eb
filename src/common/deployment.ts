// Deployments of stacks, as the API serves them (docs/api.md, "Deployments").
import { invalid } from './errors.js'
import type { ConditionJson } from './service-condition.js'

const SERVICES_MAX = 1000
/** Networks, secrets and configs. */
const RESOURCES_MAX = 5000
/** How long a deployment waits for a service that is blocked, in ms. A node may be about to return. */
export const BLOCKED_TIMEOUT_MS = 30_000

/** These three lists are in the order of the enums in proto/stacks.proto. */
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

export interface DeploymentJson {
  readonly ID: string
  readonly CreatedAt: string | undefined
  readonly Author: string
  readonly State: (typeof DEPLOYMENT_STATES)[number]
  readonly Error: string
  readonly RollbackError: string
  /** Not in a list. */
  readonly Services?: readonly StepJson[]
}

export interface StepJson {
  readonly Name: string
  readonly Action: (typeof STEP_ACTIONS)[number]
  readonly State: (typeof STEP_STATES)[number]
  readonly DependsOn: readonly string[]
  readonly Message: string
  readonly Condition: ConditionJson | undefined
}

/** Which limit of a deployment the stack is past (docs/reference/sizes.md, "Limits"); "" if none. */
export function exceededStackLimit(stack: string, services: number, resources: number): string {
  const exceeded = (count: number, limit: number, what: string): string =>
    count > limit ? `stack ${stack} has ${count} ${what}, more than the limit of ${limit}` : ''
  return (
    exceeded(services, SERVICES_MAX, 'services') || exceeded(resources, RESOURCES_MAX, 'networks, secrets and configs')
  )
}

/** @throws invalid `limitExceeded` */
export function checkStackSize(stack: string, services: number, resources: number): void {
  const exceeded = exceededStackLimit(stack, services, resources)
  if (exceeded) throw invalid('limitExceeded', `${exceeded}: divide it into several stacks`)
}
