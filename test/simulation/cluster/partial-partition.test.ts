import test from 'ava'
import { simulate } from './run.js'

test.serial('a manager proposes no recovery while it is cut off only from the leader', (t) =>
  simulate({ hosts: ['m1', 'm2', 'm3'] }, async (sim) => {
    const leader = sim.leader()!
    const [follower, other] = sim.hosts.filter((host) => host !== leader)
    const remedyWithout = async (name: string): Promise<string> => {
      sim.network.cut((...ends) => ends.includes(follower!.name) && ends.includes(name))
      await sim.clock.sleep(30_000)
      const { problems } = follower!.daemon!.manager!.monitoring.status.current()
      return problems.find(({ kind }) => kind === 'quorum_lost')!.remedy
    }

    const remedy = await remedyWithout(leader.name)
    t.regex(remedy, /^run `shoal status` on another manager/)
    t.notRegex(remedy, /recover/)
    t.is(sim.leader(), leader)
    t.regex(sim.problems().find(({ kind }) => kind === 'manager_unreachable')!.cause, /^the leader cannot reach it/)
    t.regex(await remedyWithout(other!.name), /shoal swarm recover, which discards/)
  }),
)
