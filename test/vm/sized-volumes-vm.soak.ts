// npm run soak -- sized-volumes-vm [KERNEL]: the QEMU guest agent freezes and thaws a host with a sized volume, and fstrim trims it.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { Machine, make } from './machine.js'
import { GUEST_AGENT } from './qemu.js'
import { copyTools } from './tools.js'

const AGENT_TIMEOUT_MS = 60_000

async function check(machine: Machine): Promise<void> {
  const part = (name: string): Promise<string> => machine.ok(`./sized-volumes.sh ${name}`, 600)
  const print = (line: string): boolean => process.stdout.write(`${line}\n`)
  print(await part('install'))
  const socket = connect(join(machine.folder, GUEST_AGENT))
  const replies = createInterface({ input: socket })
  const agent = async (execute: string): Promise<unknown> => {
    socket.write(`${JSON.stringify({ execute })}\n`)
    const [line] = await once(replies, 'line', { signal: AbortSignal.timeout(AGENT_TIMEOUT_MS) }).catch(() =>
      assert.fail(`${execute} hangs`),
    )
    return JSON.parse(line).return ?? assert.fail(`${execute}: ${line}`)
  }
  const freezeAndThaw = async (): Promise<number> => {
    const count = await agent('guest-fsfreeze-freeze')
    assert.equal(await agent('guest-fsfreeze-thaw'), count)
    return Number(count)
  }
  const disks = await freezeAndThaw()
  for (const [what, parts] of Object.entries({
    'a volume with o=bind': ['start', 'run'],
    "another program's bind mount": ['bind'],
    'the daemon has stopped': ['stop'],
    'a bind mount from before the daemon started': ['bind', 'start'],
  })) {
    for (const name of [...parts, 'writes']) await part(name)
    assert.equal(await freezeAndThaw(), disks + 1, 'the volume is frozen too')
    await part('writes')
    print(`ok: frozen and thawed after ${what}`)
  }
  await part('received')
  print('ok: a snapshot that was sent gets a received UUID')
  await part('balance')
  print('ok: a volume that was full is balanced')
  // It would allocate the space again.
  await part('stop')
  await agent('guest-fstrim')
  await part('trim')
  print('ok: fstrim releases none of the reserved space')
  socket.destroy()
}

const dir = mkdtempSync(join(tmpdir(), 'shoal-sized-volumes-'))
try {
  const tools = join(dir, 'tools')
  copyTools(tools, ['btrfs', 'mkfs.btrfs', 'fallocate', 'fstrim'])
  const files = [tools, await make('guest-agent.sh', 'trixie')]
  const kernel = process.argv[2] ?? 'trixie'
  const machine = await Machine.boot({ kernel, root: 'build', files, cpus: 1, memoryMb: 1024, hasGuestAgent: true })
  try {
    await check(machine)
  } catch (caught) {
    const state = await machine.ok('tail /tmp/shoald.log; cat /proc/self/mountinfo').catch(String)
    process.stderr.write(`${state}\n`)
    throw caught
  } finally {
    await machine.close()
  }
} finally {
  rmSync(dir, { recursive: true })
}
