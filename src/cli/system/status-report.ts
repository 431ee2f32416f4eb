import type { NodeJson } from '../../common/api/node.js'
import type { ServiceJson } from '../../common/api/service.js'
import type { ProblemJson, StatusJson } from '../../common/api/status.js'

/** The response of `GET /shoal/status`, as far as the command reads it. */
export interface StatusReport extends Omit<StatusJson, 'Problems' | 'Nodes' | 'Services'> {
  readonly Problems: readonly ReportedProblem[]
  readonly Nodes: readonly NodeState[]
  readonly Services: readonly ServiceState[]
}

/** A problem. `Log`, the last lines of the task's log, is added by the command. */
export interface ReportedProblem extends ProblemJson {
  readonly Log?: readonly string[]
}

/** The fields of a node that the status shows. */
export interface NodeState extends Pick<NodeJson, 'ID'> {
  readonly Spec: Pick<NodeJson['Spec'], 'Name' | 'Availability'>
  readonly Description: Pick<NodeJson['Description'], 'Hostname'>
  readonly Status: Pick<NodeJson['Status'], 'State'>
  readonly ManagerStatus?: Pick<NonNullable<NodeJson['ManagerStatus']>, 'Leader' | 'Reachability'>
}

/** The fields of a service that the status shows. */
export interface ServiceState extends Pick<ServiceJson, 'ServiceStatus' | 'UpdateStatus' | 'Halt' | 'JobStatus'> {
  readonly Spec: Pick<ServiceJson['Spec'], 'Name' | 'Mode' | 'Schedule'>
}
