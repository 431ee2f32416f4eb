import test from 'ava'
import { ResourceRequirements, Resources, VerifyOperation } from '#proto'
import { runVerifyCommand, type VerifyCommandContext } from '../../../src/worker/backups/verify-command.js'

test("a verify command's container has the limits of its service", async (t) => {
  const created: unknown[] = []
  const create = async (body: unknown): Promise<never> => {
    created.push(body)
    throw new Error('not started')
  }
  const archives = { has: async () => true, checkRunnable: async () => {} }
  const context = { containers: { create }, archives } as unknown as VerifyCommandContext
  const limits = Resources.create({ memoryBytes: 32e6, nanoCpus: 5e8, pids: 20 })
  const resources = ResourceRequirements.create({ limits, swapBytes: 0 })
  const operation = VerifyOperation.create({ image: 'db', command: ['true'], resources })
  await t.throwsAsync(runVerifyCommand(context, operation, '/restored'), { message: 'not started' })
  t.like(created, [{ HostConfig: { Memory: 32e6, MemorySwap: 32e6, NanoCpus: 5e8, PidsLimit: 20 } }])
})
