// Each test has a private mount namespace with an empty /run, as on a machine that has just booted.
import test from 'ava'
import { requireRoot } from '../support/root.js'
import { type Result, run } from '../support/run.js'

test.serial.before(requireRoot)

const moduleUrl = (path: string): string => JSON.stringify(new URL(`../../src/${path}`, import.meta.url).href)

/** Runs one script, creates the switches of two labs at once, runs another script, and removes the switches. */
const PROGRAM = `
  import { execSync } from 'node:child_process'
  import { systemClock } from ${moduleUrl('common/clock.js')}
  import { unmountBelow } from ${moduleUrl('lab/kernel.js')}
  import { createSwitch, removeNetworks } from ${moduleUrl('lab/network.js')}
  const plans = ['a', 'b'].map((switchNetns) => ({ switchNetns, subnet: '192.0.2', hosts: [] }))
  await unmountBelow('/run/netns')
  execSync('mount -t tmpfs tmpfs /run && ' + process.argv[1])
  await Promise.all(plans.map((plan) => createSwitch(plan, systemClock)))
  execSync(process.argv[2], { stdio: 'inherit' })
  for (const plan of plans) await removeNetworks(plan)
  execSync('ls /run/netns', { stdio: 'inherit' })`

const withLabs = (before: string, meanwhile: string): Promise<Result> =>
  run('unshare', [
    '--mount',
    '--propagation=private',
    process.execPath,
    '--input-type=module',
    '-e',
    PROGRAM,
    before,
    meanwhile,
  ])

/** What `ip netns add` does before it creates a namespace. */
const IPROUTE2 = 'mount --make-rshared /run/netns 2>/dev/null || mount --rbind --make-rshared /run/netns /run/netns'

test("a lab's namespaces can be removed after the machine's first `ip netns add`", async (t) => {
  const result = await withLabs('true', IPROUTE2)
  t.deepEqual(result, { status: 0, stdout: '', stderr: '' })
})

test('a namespace that was there before the first lab can still be removed', async (t) => {
  const create = 'mkdir /run/netns && touch /run/netns/old && unshare --net=/run/netns/old true'
  t.deepEqual(await withLabs(create, 'umount /run/netns/old && rm /run/netns/old'), {
    status: 0,
    stdout: '',
    stderr: '',
  })
})
