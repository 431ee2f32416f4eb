import type { Service } from '#proto'
import { activeAddressJobs } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import { addressRemedy, gatewaysWithoutAddress } from './address-admission.js'
import { nodeName } from './gateway-nodes.js'
import { serviceName } from './routing-table.js'

/** Address jobs that fail, and gateways that they cannot publish. */
export const addressProblems: ProblemRule = (view) => {
  const jobs = activeAddressJobs(view)
  if (jobs.length === 0) return []
  const missing = gatewaysWithoutAddress(view).map(
    (node): Problem => ({
      kind: 'gateway_address_missing',
      subject: { type: 'node', name: nodeName(node), id: node.id },
      cause: 'is a gateway without a known public address, so the address job does not publish it',
      remedy: addressRemedy(nodeName(node)),
    }),
  )
  return [...jobs.flatMap(jobProblems), ...missing]
}

function jobProblems(service: Service): Problem[] {
  if (!service.addressJob?.error) return []
  const { error, addresses, publishedAddresses } = service.addressJob
  const outdated = publishedAddresses.filter((address) => !addresses.includes(address))
  const action = outdated.length > 0 ? `withdraw ${outdated.join(', ')}` : "publish the gateways' addresses"
  const name = serviceName(service)
  return [
    {
      kind: 'address_job_failed',
      isCritical: outdated.length > 0,
      subject: { type: 'service', name },
      cause: `has failed to ${action}: ${error}`,
      remedy: `see shoal service logs ${name}; it is retried until it succeeds`,
    },
  ]
}
