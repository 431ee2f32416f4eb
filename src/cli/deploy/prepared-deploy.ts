// What the steps of `shoal deploy` pass on to each other.
import type { CheckoutJson, PlanJson, PlanWarning } from '../../common/api/project-plan.js'
import type { Progress } from '../compose/progress.js'
import type { DeploymentBody } from '../stack/capabilities.js'
import type { DeployFlags, PlannedStack, StackDeploy } from '../stack/deploy.js'
import type { DataFlags, DeployContext } from './contract.js'
import type { Definition } from './definition.js'
import type { DeployInputs } from './deploy-inputs.js'
import type { LocalCheckout } from './local-checkout.js'
import type { SettingsChoice } from './local-settings.js'
import type { ScannedMounts } from './mounts.js'
import type { RefusedDeploy } from './refusal-report.js'
import type { MissingCommit } from './stale-checkout.js'
import type { buildAndTranslate } from './translate.js'

export type ProjectDeployFlags = DeployFlags & DataFlags

/** Thrown by a step that has found out something which the earlier steps need. The deploy begins again with these flags. */
export class PlanAgain extends Error {
  constructor(readonly flags: Partial<ProjectDeployFlags>) {
    super('the deploy has to be planned again')
  }
}

/** The destinations of a deploy's progress, results and warnings. */
export interface Output {
  readonly progress: Progress
  readonly print: (...lines: readonly string[]) => void
  /** Prints the lines that an earlier plan of this deploy has not printed. */
  readonly printOnce: (...lines: readonly string[]) => void
  /** The warnings so far, which `--json` prints. */
  readonly warnings: PlanWarning[]
  /** The answers that a person has given, by their questions. A deploy that is planned again does not repeat those. */
  readonly answers: Map<string, boolean>
  /** Set once the project is read, unless this is a dry run. */
  target?: RefusedDeploy
}

/** A project whose files have been read. */
export interface ReadProject {
  readonly run: StackDeploy
  readonly deploy: DeployContext
  readonly interrupt: AbortController
  readonly checkout: LocalCheckout
  readonly settings: SettingsChoice
  readonly definition: Definition
}

/** A project whose images have been built, and whose paths have been scanned. */
export interface BuiltProject extends ReadProject {
  readonly translation: Awaited<ReturnType<typeof buildAndTranslate>>
  readonly mounts: ScannedMounts
}

/** A project for whose paths the leader has a plan. */
export interface LaidOutProject extends BuiltProject {
  /** The fields that each request to the leader has beside the services. */
  readonly body: Pick<DeploymentBody, 'Manifest' | 'Copy'> & { readonly Checkout: CheckoutJson }
  /** The plan without services. It has the versions of the paths and their nodes, on which the specifications depend. */
  readonly layout: PlanJson
  readonly inputs: DeployInputs
  readonly missingCommits: readonly MissingCommit[]
}

/** A project that has passed all checks, and the leader's plan for it. */
export interface PreparedDeploy extends LaidOutProject {
  readonly planned: PlannedStack
  readonly plan: PlanJson
}
