import type { Workload } from '../contract.js'
import { access } from './access.js'
import { alerts } from './alerts.js'
import { application } from './application.js'
import { backups } from './backups.js'
import { barriers } from './barriers.js'
import { certificates, nodeFacts } from './certificates.js'
import { changingStack } from './changing-stack.js'
import { dumps } from './dumps.js'
import { failover } from './failover.js'
import { faults } from './faults.js'
import { forecast } from './forecast.js'
import { gateway } from './gateway.js'
import { groups } from './groups.js'
import { holds } from './holds.js'
import { hungJobs } from './hung-jobs.js'
import { incidents } from './incidents.js'
import { leaderLoops } from './leader-loops.js'
import { logRetention } from './log-retention.js'
import { maintenance } from './maintenance.js'
import { members } from './members.js'
import { networks } from './networks.js'
import { nodes } from './nodes.js'
import { oneOff } from './one-off.js'
import { operations } from './operations.js'
import { recovery } from './recovery.js'
import { remedies } from './remedies.js'
import { replicaBackups } from './replica-backups.js'
import { restarts } from './restarts.js'
import { autoscaling, schedules } from './schedules.js'
import { services } from './services.js'
import { slowStarts } from './slow-starts.js'
import { stackEnv } from './stack-env.js'
import { stacks } from './stacks.js'
import { standby } from './standby.js'
import { tasks } from './tasks.js'
import { teams } from './teams.js'
import { timeline } from './timeline.js'
import { falseReports, volumes } from './volumes.js'
import { writers } from './writers.js'

/** These take part in every scenario. */
export const ALWAYS: readonly Workload[] = [
  tasks,
  networks,
  nodeFacts,
  recovery,
  alerts,
  application,
  timeline,
  leaderLoops,
]

/** The workloads with actions or faults. */
export const WORKLOADS: readonly Workload[] = [
  access,
  autoscaling,
  backups,
  barriers,
  certificates,
  changingStack,
  dumps,
  failover,
  falseReports,
  faults,
  forecast,
  gateway,
  groups,
  holds,
  hungJobs,
  replicaBackups,
  incidents,
  leaderLoops,
  logRetention,
  maintenance,
  members,
  networks,
  nodes,
  oneOff,
  operations,
  remedies,
  restarts,
  schedules,
  services,
  slowStarts,
  stackEnv,
  stacks,
  standby,
  teams,
  timeline,
  volumes,
  writers,
]
