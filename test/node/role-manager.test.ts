import test from 'ava'
import { Node, NodeRole, NodeSpec, SessionInfo } from '#proto'
import { RoleManager, type RoleManagerModules } from '../../src/node/role-manager.js'

const { MANAGER, WORKER } = NodeRole

// The CA issues the current role, and each renewal ends the session. So an early renewal would repeat until the managers refuse sessions.
for (const [title, certificateRole, role, desiredRole, expected] of [
  ['while its demotion is pending', 'manager', MANAGER, WORKER, 0],
  ['while its promotion is pending', 'worker', WORKER, MANAGER, 0],
  ['after its demotion', 'manager', WORKER, WORKER, 1],
  ['after its promotion', 'worker', MANAGER, MANAGER, 1],
] as const)
  test(`a node ${expected ? 'renews' : 'keeps'} its certificate ${title}`, (t) => {
    let renewals = 0
    const roles = new RoleManager({
      node: { identity: { role: certificateRole } },
      certificate: { renewSoon: async () => void renewals++ },
    } as unknown as RoleManagerModules)
    roles.onSession(SessionInfo.create({ node: Node.create({ role, spec: NodeSpec.create({ desiredRole }) }) }))
    t.is(renewals, expected)
  })
