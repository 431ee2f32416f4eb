// A version that would drop the users, the grants or the reboot schedule does not become a manager.
import test, { type ExecutionContext } from 'ava'
import { CA, IssueNodeCertificateRequest, NodeRole, ObjectKind, UpdateGrantsRequest, UpdateRequest } from '#proto'
import { callUnary, dialGrpc } from '../../../src/common/grpc/index.js'
import { FEATURES } from '../../../src/common/rules/features.js'
import { newSigningRequest } from '../../../src/manager/ca/index.js'
import { EMPTY_SPEC, FakeAgent, isReady, list, ManagerLab, setRole } from '../lab.js'

const SSH_ONLY = { names: [], port: 0, isSshOnly: true }

async function createLab(t: ExecutionContext): Promise<ManagerLab> {
  const lab = await ManagerLab.create()
  t.teardown(() => lab.close())
  return lab
}

/** An older version sends no features. */
async function join(lab: ManagerLab, token: string, features: readonly string[]): Promise<void> {
  const { address, identity } = lab.managers[0]!
  const client = dialGrpc({ address, identity: null, ca: identity.ca })
  const { csr } = await newSigningRequest()
  const request = IssueNodeCertificateRequest.create({ csr, token, features: [...features] })
  await callUnary(client, CA.IssueNodeCertificate, request, { deadlineMs: 20_000 }).finally(() => client.close())
}

async function addWorker(lab: ManagerLab, hostname: string, features: readonly string[]): Promise<string> {
  const at = lab.managers[0]!
  const token = (await lab.cluster()).rootCa!.workerToken
  const identity = await lab.ca.join({ remote: at.address, token, availability: 0 })
  lab.agents.push(new FakeAgent(identity, at.address, { hostname, features: [...features] }))
  await isReady(at, identity.nodeId)
  return identity.nodeId
}

const USES: Readonly<Record<string, (lab: ManagerLab) => Promise<unknown>>> = {
  "the cluster's users": async ({ managers }) => {
    await managers[0]!.manager.features.access.enable(SSH_ONLY)
    // The users are kept for a later `access enable`.
    await managers[0]!.manager.features.access.disable()
  },
  'the grants of stacks': ({ managers }) =>
    managers[0]!.manager.features.stackPolicy.updateGrants(
      UpdateGrantsRequest.create({ stack: 'shop', add: [{ kind: 'port', value: '8080' }] }),
      null,
    ),
  'the reboot schedule': async (lab) => {
    const { id, meta, spec } = await lab.cluster()
    const next = { ...EMPTY_SPEC, cluster: { ...spec!, rebootSchedule: '0 4 * * 0' } }
    await lab.managers[0]!.manager.control.update(
      UpdateRequest.create({ kind: ObjectKind.KIND_CLUSTER, id, version: meta!.version, spec: next }),
    )
  },
}

for (const [what, use] of Object.entries(USES))
  test.serial(`a version that would drop ${what} can only be a worker`, async (t) => {
    const lab = await createLab(t)
    const at = lab.managers[0]!
    await use(lab)
    const { managerToken, workerToken } = (await lab.cluster()).rootCa!
    const reason = `runs a version of Shoal that would drop ${what} as a manager: upgrade it to Shoal 0.2.0 or later first`
    await t.throwsAsync(join(lab, managerToken, []), { code: 'nodeTooOld', message: `this node ${reason}` })
    t.is((await list(at, ObjectKind.KIND_NODE)).length, 1)
    await join(lab, workerToken, [])
    await join(lab, managerToken, FEATURES)

    const old = await addWorker(lab, 'old', [])
    await t.throwsAsync(setRole(at, old, NodeRole.MANAGER), { code: 'nodeTooOld', message: `old ${reason}` })
    await setRole(at, await addWorker(lab, 'new', FEATURES), NodeRole.MANAGER)
  })

test.serial('without these, an older version can be a manager, and user access is then refused', async (t) => {
  const lab = await createLab(t)
  const at = lab.managers[0]!
  await join(lab, (await lab.cluster()).rootCa!.managerToken, [])
  await setRole(at, await addWorker(lab, 'old', []), NodeRole.MANAGER)
  await t.throwsAsync(at.manager.features.access.enable(SSH_ONLY), {
    code: 'managersTooOld',
    message: 'user access needs Shoal 0.2.0 or later on all managers: upgrade or demote old',
  })
  t.false((await at.manager.features.access.status()).isEnabled)
})
