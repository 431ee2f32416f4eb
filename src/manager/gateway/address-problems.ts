import type { Service } from '#proto'
import { remedy, step } from '../../common/rules/remedy.js'
import { activeAddressJobs, byCreation, hasFailedByItself, isAddressJob } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import type { ReadView } from '../store/index.js'
import { addressRemedy, gatewaysWithoutAddress } from './address-admission.js'
import { nodeName } from './gateway-nodes.js'
import { serviceName } from './routing-table.js'

/** Address jobs that fail, and gateways that they cannot publish. */
export const addressProblems: ProblemRule = (view) => {
  const nodes = activeAddressJobs(view).length > 0 ? gatewaysWithoutAddress(view) : []
  const missing = nodes.map(
    (node): Problem => ({
      kind: 'gateway_address_missing',
      subject: { type: 'node', name: nodeName(node), id: node.id },
      cause: 'is a gateway without a known public address, so the address job does not publish it',
      ...addressRemedy(nodeName(node)),
    }),
  )
  return [...view.list('service').flatMap((service) => jobProblems(view, service)), ...missing]
}

function jobProblems(view: ReadView, service: Service): Problem[] {
  if (!service.addressJob?.error || !isAddressJob(service) || service.halt || service.pendingDelete) return []
  const { error, addresses, publishedAddresses } = service.addressJob
  const outdated = publishedAddresses.filter((address) => !addresses.includes(address))
  const action = outdated.length > 0 ? `withdraw ${outdated.join(', ')}` : "publish the gateways' addresses"
  const failed = view.tasksOfService(service.id).filter(hasFailedByItself).sort(byCreation).at(-1)
  const hasLog = failed?.status?.container?.containerId && failed.status.err === error
  const name = serviceName(service)
  return [
    {
      kind: 'address_job_failed',
      isCritical: outdated.length > 0,
      subject: { type: 'service', name },
      cause: `has failed to ${action}: ${error}`,
      ...remedy(step`see shoal service logs ${name}`, 'it is retried until it succeeds'),
      ...(hasLog && { taskId: failed.id }),
    },
  ]
}
