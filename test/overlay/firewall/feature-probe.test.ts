// What is reported on a kernel that lacks a feature of nftables. daemon/check-host.test.ts has the real kernel.
import test from 'ava'
import { checkNftables } from '../../../src/host-check/rules/nftables.js'
import { sendCommands } from '../../../src/overlay/firewall/batch-sender.js'
import { missingNftablesFeatures } from '../../../src/overlay/firewall/feature-probe.js'
import { tableBatch } from '../../../src/overlay/firewall/table-batch.js'

const errno = (code: string): Error => Object.assign(new Error(code), { code })
const done = async (): Promise<void> => {}

/** A kernel that refuses the commands that match. */
const kernelWithout = (pattern: RegExp) => ({
  netnsCreate: done,
  netnsDelete: done,
  async netNft(_netns: string | null, commands: string): Promise<string> {
    if (!tableBatch(commands)) throw new Error(`the daemon would need the program nft for: ${commands}`)
    if (pattern.test(commands)) throw errno('ENOENT')
    return ''
  },
})

test('a missing feature is named by its option, and is a fault only if containers outside a swarm need it', async (t) => {
  const [forTasks] = checkNftables(await missingNftablesFeatures(kernelWithout(/reject with tcp reset/)))
  t.is(forTasks!.severity, 'warning')
  t.regex(forTasks!.message, /tasks cannot start; .* CONFIG_NFT_REJECT_IPV4$/)
  const [forAll] = checkNftables(await missingNftablesFeatures(kernelWithout(/masquerade|numgen/)))
  t.is(forAll!.severity, 'fault')
  t.regex(forAll!.message, /CONFIG_NFT_MASQ, CONFIG_NFT_NUMGEN$/)
})

test('without privileges nothing is reported', async (t) => {
  const unprivileged = { ...kernelWithout(/./), netnsCreate: () => Promise.reject(errno('EPERM')) }
  t.deepEqual(checkNftables(await missingNftablesFeatures(unprivileged)), [])
})

test('a refused batch names its table', async (t) => {
  const native = { netNft: kernelWithout(/./).netNft, netBatch: async () => ['ENOENT'] }
  await t.throwsAsync(sendCommands(native, '/run/netns/a', 'add table ip shoal-lb\nadd chain ip shoal-lb out'), {
    code: 'ENOENT',
    message: /to table ip shoal-lb: ENOENT; `shoal system check`/,
  })
})
