import test from 'ava'
import { writeDurable } from '../../../src/common/state-files.js'
import { newSigningRequest } from '../../../src/manager/ca/index.js'
import { Host } from './model/host.js'
import { simulate } from './run.js'

/** A node generates its key on another thread, which simulated time does not wait for. */
const { key } = await newSigningRequest()

test.serial('a refused join of a manager leaves no node and no member, and the host can join again', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const host = new Host(sim, 'm2', 'm2', '192.0.2.200')
    await writeDurable(`${host.swarmDir}.joining`, key)
    host.start()
    const join = (advertiseAddress: string): Promise<void> =>
      host.command((node) =>
        node.join({
          ...host.addresses,
          advertiseAddress,
          remoteAddresses: [sim.hosts[0]!.managerAddress],
          token: sim.view().cluster()!.rootCa!.managerToken,
          availability: 0,
        }),
      )
    const sizes = (): number[] => [sim.view().list('node').length, sim.raft.members.length]
    await t.throwsAsync(join('192.0.2.201:2377'), { code: 'joinerUnreachable', message: /can only be a worker$/ })
    t.deepEqual(sizes(), [1, 1])
    host.portUsers++
    await t.throwsAsync(join(host.managerAddress), { message: /address already in use [\d.:]+$/ })
    t.deepEqual(sizes(), [1, 1])
    t.deepEqual(sim.problems(), [])
    host.portUsers--
    await join(host.managerAddress)
    host.nodeId = host.daemon!.node.state().nodeId
    sim.hosts.push(host)
    t.deepEqual(sizes(), [2, 2])
  }),
)
