// Decides which of the project's ports are published.
import { type Project, selectServices } from '../../compose/index.js'
import type { ServiceSpec } from '../../compose/stack/index.js'
import { swarmServiceName } from '../../compose/translate/index.js'
import { Exit } from '../command.js'
import { getGateway } from '../gateway/summary.js'
import type { StackDeploy } from '../stack/deploy.js'
import { hasDeployerRole } from '../stack/stack-image-names.js'
import { routesOf } from './domain-flags.js'
import { overridePorts } from './override-ports.js'
import { checkDeployedPorts, gatewayPortsOf, withPortDefaults } from './port-defaults.js'

/**
 * Returns the project with the ports that the deploy publishes, and those of the services `names` that it restricts.
 *
 * @throws Exit if the deploy would close an open port unasked, or leave the gateway without its ports
 */
export async function choosePorts(
  { api, context, flags }: StackDeploy,
  declared: Project,
  { names, deployed }: { readonly names: readonly string[]; readonly deployed: readonly ServiceSpec[] },
): Promise<ReturnType<typeof withPortDefaults>> {
  const hasDomain = names.some((name) => routesOf(declared.services[name]!).length > 0)
  const gateway = hasDomain ? await getGateway(api) : null
  const holders = gateway?.WaitsFor ?? []
  const own = names.map((name) => swarmServiceName(declared, name))
  const areDomainsServed = gateway?.Enabled === true && holders.every(({ Service }) => own.includes(Service))
  const overrideOf = overridePorts(context)
  const hasOverridePort = names.some((name) => declared.services[name]!.ports?.some((port) => overrideOf(name, port)))
  const isDeployer = hasOverridePort && (await hasDeployerRole(api))
  const facts = { areDomainsServed, deployed, containers: flags.takenOver, overrideOf, isDeployer }
  const { project, restricted: all } = withPortDefaults(declared, facts)
  const restricted = all.filter(({ service }) => names.includes(service))
  checkDeployedPorts(declared, restricted, deployed)
  const kept = areDomainsServed && holders.length > 0 ? gatewayPortsOf(selectServices(project, names, false)) : []
  if (kept.length > 0)
    throw new Exit(
      1,
      `the project's domains need the gateway, whose ports it still publishes: to hand them over, run "shoal protect ${kept.map((entry) => `--close-port ${entry}`).join(' ')}", or to keep them, "shoal gateway disable"`,
    )
  return { project, restricted }
}
