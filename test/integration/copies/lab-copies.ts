import { readdir } from 'node:fs/promises'
import { ShoalError } from '../../../src/common/index.js'
import { call, type Lab, type LabHost } from '../support.js'
import { type Copy, MANAGER } from './driver.js'

interface CopyJson {
  /** Absent for the home's copy. */
  readonly ID?: string
  readonly Hostname: string
  /** Both are only in one of the two listings. */
  readonly Group?: string
  readonly State?: string
}

/** Reads the copies that `volume files --copy` takes, and the volumes that a container on their host could mount. */
export async function readCopies(lab: Lab, volume: string): Promise<Copy[]> {
  const manager = lab.host(MANAGER)
  const path = `/shoal/volumes/${volume}`
  const retired = (await get<CopyJson[]>(manager, `${path}/retired-copies`)) ?? []
  const { Copies = [] } = (await get<{ Copies: CopyJson[] }>(manager, path)) ?? {}
  const unused = Copies.filter(({ State, ID }) => State === 'active' && ID)
  const copies: Copy[] = []
  for (const { ID = '', Hostname, Group, State } of [...retired, ...unused]) {
    if (!lab.isUp(lab.host(Hostname))) continue
    const files = await get<{ name: string }[]>(manager, `${path}/files?path=/&copy=${ID}`)
    const writes = files?.map(({ name }) => Number(name))
    if (writes) copies.push({ id: ID, isRetired: State !== 'active', host: Hostname, owner: Group || volume, writes })
  }
  for (const host of lab.plan.hosts.filter((other) => lab.isUp(other))) {
    const local = await get<{ Mountpoint: string }>(host, `/volumes/${volume}`)
    if (!local) continue
    const owner = /([^/]+)\/_data/.exec(local.Mountpoint)![1]!
    // The node may have retired it meanwhile.
    const files = await readdir(`/proc/${lab.daemonPid(host)}/root${local.Mountpoint}`).catch(() => null)
    if (files) copies.push({ id: '', isRetired: false, host: host.name, owner, writes: files.map(Number) })
  }
  return copies
}

/** Returns null if the request fails: such a copy cannot be read. A daemon that is only slow is asked again. */
function get<T>(host: LabHost, path: string, attempts = 4): Promise<T | null> {
  return call<T>(host.socket, 'GET', path).catch((error: unknown) => {
    const isRefused = error instanceof ShoalError && Number(error.fields.status) < 500
    return isRefused || attempts === 1 ? null : get<T>(host, path, attempts - 1)
  })
}
