import { IPAMConfig, IPAMOptions, NetworkSpec, ObjectKind, RemoveRequest } from '#proto'
import { keepsAddresses } from '../../../../src/manager/objects/index.js'
import { annotations, create } from '../commands.js'
import type { StepContext, Workload } from '../contract.js'
import type { Simulation } from '../simulation.js'
import { eventCheck } from './tasks.js'

const subnets = (sim: Simulation): string[] =>
  sim
    .view()
    .list('network')
    .flatMap((network) => (network.ipam ?? network.spec?.ipam)?.configs.map((c) => c.subnet) ?? [])

async function useNetwork({ sim, step }: StepContext, subnet?: string): Promise<void> {
  const ipam = subnet ? IPAMOptions.create({ configs: [IPAMConfig.create({ subnet })] }) : null
  const network = NetworkSpec.create({ annotations: annotations(`net${sim.next('network')}`), ipam })
  const { id } = (await create(sim, { network })).object!.network!
  await sim.clock.sleep(step.durationS * 1000)
  await sim.call(({ control }) => control.remove(RemoveRequest.create({ kind: ObjectKind.KIND_NETWORK, id })))
}

/** The first subnet of the default pool that no network has. */
function freeSubnet(sim: Simulation): string {
  for (let i = 1; ; i++) if (!subnets(sim).includes(`10.0.${i}.0/24`)) return `10.0.${i}.0/24`
}

export const networks: Workload = {
  actions: [
    { name: 'create network', run: (context) => useNetwork(context) },
    {
      // The second asks for the subnet that the first would get.
      name: 'create two networks',
      async run(context) {
        const { sim, rng } = context
        const subnet = freeSubnet(sim)
        await Promise.all([
          useNetwork(context),
          sim.clock.sleep(rng.random() * 30).then(() => useNetwork(context, subnet)),
        ])
      },
    },
  ],
  checks: [
    eventCheck('subnets', function* ({ kind }, sim) {
      const all = kind === 'network' ? subnets(sim) : []
      if (new Set(all).size < all.length) yield `two networks have the same subnet: ${all}`
    }),
    // A host that is cut off still sends the requests for a task to its address.
    eventCheck('addresses', function* ({ kind, object, old }, sim) {
      if (kind !== 'task' || old?.networks.some((a) => a.addresses.length > 0)) return
      for (const { network, addresses } of object.networks)
        for (const address of addresses) {
          const { owners } = sim.state(Addresses)
          const previous = sim.view().get('task', owners.get(address) ?? '')
          const count = sim.next(`addresses of ${network!.id}`)
          if (
            previous &&
            (keepsAddresses(previous) || count < Math.min(100, 2 ** (31 - Number(address.split('/')[1]))))
          )
            yield `${address} is reused, although the network has unused ones`
          owners.set(address, object.id)
        }
    }),
  ],
}

/** By address: the id of the last task that got it. */
class Addresses {
  readonly owners = new Map<string, string>()
}
