// Whether clients move to the gateways that are left after a failure.
import type { Service } from '#proto'
import type { ClientForecast, Reason } from '../../common/api/forecast.js'
import { goDuration } from '../../common/duration.js'
import type { Steps } from '../../common/index.js'
import { ADDRESS_JOB_LABEL } from '../../common/rules/address-job.js'
import { addressRemedy } from '../gateway/address-admission.js'
import { ttlMsOf } from '../gateway/address-plan.js'
import { publicAddresses } from '../gateway/address-set.js'
import { isServing, selectedNodes } from '../gateway/gateway-nodes.js'
import { activeAddressJobs, isLostNode } from '../objects/index.js'
import { sampleTask } from '../volume-model/index.js'
import { reason } from './baseline.js'
import type { DryRun } from './dry-run.js'
import { type Failure, startMs } from './failure.js'
import { type ImageLocations, imageReasons } from './image-reasons.js'
import { quorumReason } from './swarm-reasons.js'

export interface ClientImpact {
  readonly forecast: ClientForecast
  /** For the services with a domain: why an address job would not withdraw the failed gateways. */
  readonly reasons: readonly Reason[]
}

const WITHOUT_JOB: ClientForecast = {
  Follow: null,
  DelaySeconds: null,
  Message: `follow only if a load balancer or keepalived moves them: no job with the label ${ADDRESS_JOB_LABEL} is active`,
}

/**
 * Returns what happens to the clients of the gateways that fail; null if those have none, or if no gateway is left. The
 * texts name neither the job nor its image, since users of other stacks see them.
 */
export function* clientImpact(
  failure: Failure,
  images: ImageLocations,
  dryRuns: () => Steps<readonly DryRun[]>,
): Steps<ClientImpact | null> {
  const { view, lost } = failure
  const gateways = selectedNodes(view)
  const failing = gateways.filter((node) => lost.has(node.id) && !isLostNode(node))
  if (failing.length === 0) return null
  const left = gateways.filter((node) => !lost.has(node.id) && isServing(view, node))
  if (left.length === 0) return null
  const active = activeAddressJobs(view)
  if (active.length === 0) return { forecast: WITHOUT_JOB, reasons: [] }
  const jobs = active.filter((job) => failing.some(({ id }) => !hasWithdrawn(job, id)))
  if (jobs.length === 0) return null
  if (failure.commitObstacle) return notFollowing(quorumReason(failure, 'the address job does not run'))
  if (left.every((node) => publicAddresses(node).length === 0))
    return notFollowing(
      reason('address_job', 'no other gateway has a known public address', addressRemedy('NODE').remedy),
    )
  for (const run of yield* dryRuns()) {
    const [obstacle] = jobs.flatMap((job) => obstacleTo(failure, images, run, job) ?? [])
    if (obstacle) return notFollowing(obstacle)
  }
  const DelaySeconds = Math.ceil((failure.detectionMs + startMs([]) + Math.max(...jobs.map(ttlMsOf))) / 1000)
  const Message = `follow to the other gateways within about ${goDuration(DelaySeconds * 1e9)}`
  return { forecast: { Follow: true, DelaySeconds, Message }, reasons: [] }
}

const hasWithdrawn = ({ addressJob }: Service, nodeId: string): boolean =>
  addressJob?.gateways.some((gateway) => gateway.nodeId === nodeId && gateway.expiresMs > 0) ?? false

const notFollowing = (obstacle: Reason): ClientImpact => ({
  forecast: { Follow: false, DelaySeconds: null, Message: `do not follow: ${obstacle.Cause}` },
  reasons: [obstacle],
})

/** Returns why the job's next run would not succeed, or null. */
function obstacleTo(failure: Failure, images: ImageLocations, run: DryRun, job: Service): Reason | null {
  if (job.addressJob?.error || !job.addressJob?.publishedAddresses.length)
    return reason('address_job', 'the last run of the address job has not succeeded', 'see `shoal status`')
  const sample = sampleTask(job)
  const { node } = run.planner.probe(sample, failure.now)
  if (!node)
    return reason(
      'address_job',
      'no other node can run the address job',
      "check the job's constraints, reservations and volumes",
    )
  if (imageReasons(failure, images, { ...sample, nodeId: node.node.id }).length === 0) return null
  return reason(
    'address_job',
    'no other node can get the image of the address job',
    'run `shoal image distribute IMAGE`, or use a registry outside the swarm',
  )
}
