// What the parts of a project's plan share (docs/internals/projects.md, "The plan").

import type { DeployRequest, Node, ProjectManifest, ProjectRecord } from '#proto'
import type { ComposeHost } from '../../../common/api/compose-host.js'
import type { CheckoutJson, HostPathJson, Kept, PlanWarning, Removal } from '../../../common/api/project-plan.js'
import { conflict, type ShoalError } from '../../../common/index.js'
import type { PartState } from '../../../common/rules/source-files.js'
import type { SourceStatus } from '../../../common/rules/volume-source.js'
import type { ReadView } from '../../store/index.js'

/** What only the nodes know. */
export interface NodeFacts {
  /** The nodes on which `compose up` or a dockerd has something of the project. */
  readonly composeHosts: readonly ComposeHost[]
  /** The host names of the nodes that could not be asked about that. */
  readonly unreachable: readonly string[]
  /** By volume: its contents, or why its home cannot tell. */
  readonly sources: ReadonlyMap<string, SourceStatus | ShoalError>
  /** By volume and relative path: what it has at the checkout's parts. */
  readonly parts: ReadonlyMap<string, ReadonlyMap<string, PartState>>
  /** By path: what the node has that an import would copy, or why it cannot tell. */
  readonly hostPaths: ReadonlyMap<string, (HostPathJson & { readonly node: Node }) | ShoalError>
  /** By volume or group: the size of the data that a conversion copies. */
  readonly dataBytes: ReadonlyMap<string, number>
}

/** Everything that a plan depends on. */
export interface PlanInput {
  readonly view: ReadView
  readonly request: DeployRequest
  readonly manifest: ProjectManifest
  readonly checkout: CheckoutJson
  /** Null before the first deploy. */
  readonly record: ProjectRecord | null
  readonly facts: NodeFacts
}

/** The input, and the lists to which each part of the plan adds. */
export interface PlanContext extends PlanInput {
  readonly stack: string
  /** Whether the stack has services. */
  readonly isDeployed: boolean
  readonly warnings: PlanWarning[]
  readonly kept: Kept[]
  /** The data that the deploy replaces. The other removals follow from the services. */
  readonly removals: Removal[]
}

/** The error of a plan that must not be carried out. */
export const refusal = (message: string): ShoalError => conflict('planRefused', message)
