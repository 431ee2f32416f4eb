/** Serves `--gpus` and `--device vendor.com/class=name`: finds the changes to the container's OCI spec. */
import { invalid, isCdiName } from '../../common/index.js'
import type { DeviceRequest, HostConfig } from '../api-types.js'
import type { DeviceInventory } from '../contract.js'
import { programInPath } from '../process/oci-runtime.js'
import type { ContainerEdits } from '../spec/cdi-spec.js'
import type { DeviceEdits } from '../spec/device-edits.js'
import { DEFAULT_PATH } from '../spec/environment.js'
import type { CdiDevices, CdiRegistry } from './cdi-registry.js'
import { type GPU_KINDS, gpuKind, requestedGpus, singleGpus } from './gpus.js'
import { resolveEdits } from './resolve-edits.js'

/** Of NVIDIA's Container Toolkit. It serves hosts that have no CDI spec file for their GPUs. */
const NVIDIA_HOOK = 'nvidia-container-runtime-hook'
/** The parts of NVIDIA's driver that the hook can be asked for. A CDI device has all of them. */
const NVIDIA_CAPABILITIES = ['compute', 'compat32', 'graphics', 'utility', 'video', 'display']

/** The hook refuses an index that the host does not have, so a larger count fails all the same. */
const GPUS_MAX = 1024

type Driver = 'cdi' | 'gpu' | keyof typeof GPU_KINDS

/** Docker's message, with the lists as Go prints them. */
const noDriver = ({ Driver, Capabilities }: DeviceRequest, remedy: string): Error =>
  invalid(
    'noDeviceDriver',
    `could not select device driver "${Driver ?? ''}" with capabilities: [${(Capabilities ?? []).map((c) => `[${c.join(' ')}]`).join(' ')}]: ${remedy}`,
  )

/** "gpu" stands for GPUs of any vendor. @throws invalid `noDeviceDriver` */
function driverOf(request: DeviceRequest): Driver {
  const { Driver, Capabilities } = request
  if (Driver === 'cdi' || Driver === 'nvidia' || Driver === 'amd') return Driver
  const isServedBy = (has: readonly string[]): boolean =>
    (Capabilities ?? []).some((wanted) => wanted.length > 0 && wanted.every((c) => has.includes(c)))
  if (!Driver && isServedBy(['gpu'])) return 'gpu'
  if (!Driver && isServedBy(['gpu', 'nvidia', ...NVIDIA_CAPABILITIES])) return 'nvidia'
  if (!Driver && isServedBy(['gpu', 'amd'])) return 'amd'
  throw noDriver(request, 'use the capability "gpu", or the driver "cdi" with device names')
}

/** Checks what can be said without looking at the host. @throws invalid */
export function checkDeviceRequests(host: HostConfig): void {
  const refuse = (message: string): never => {
    throw invalid('invalidDeviceRequest', message)
  }
  for (const request of host.DeviceRequests ?? []) {
    const driver = driverOf(request)
    const ids = request.DeviceIDs ?? []
    if (request.Count && ids.length > 0) refuse('cannot set both Count and DeviceIDs on device request')
    const [option] = Object.keys(request.Options ?? {})
    if (option !== undefined) refuse(`unexpected option "${option}" in device request: no device driver has options`)
    if (driver !== 'cdi') continue
    if (request.Count) refuse('unexpected count in CDI device request: name the devices')
    for (const id of ids)
      if (!isCdiName(id)) refuse(`invalid CDI device name ${JSON.stringify(id)}: write it as vendor.com/class=name`)
  }
}

/** The edits for all requested devices; null if there are none. @throws invalid if this host lacks a device */
export async function requestedDeviceEdits(registry: CdiRegistry, host: HostConfig): Promise<DeviceEdits | null> {
  const names = (host.Devices ?? []).map((d) => d.PathOnHost).filter(isCdiName)
  const requests = (host.DeviceRequests ?? []).filter((r) => r.Count || r.DeviceIDs?.length)
  if (names.length + requests.length === 0) return null
  const cdi = await registry.read()
  const known = [...cdi.byName.keys()]
  const byHook: DeviceRequest[] = []
  for (const request of requests) {
    const driver = driverOf(request)
    const kind = driver === 'cdi' ? null : gpuKind(known, driver === 'gpu' ? null : driver)
    if (driver === 'cdi') names.push(...(request.DeviceIDs ?? []))
    else if (kind !== null) names.push(...requestedGpus(request, known, kind))
    else if (driver !== 'amd' && programInPath(NVIDIA_HOOK)) byHook.push(request)
    else throw noDriver(request, `no GPU was found; ${hint(cdi)}`)
  }
  return resolveEdits([...cdiEdits(cdi, names), ...(byHook.length > 0 ? [nvidiaHookEdits(byHook)] : [])])
}

function hint({ specDirs, warnings }: CdiDevices): string {
  if (specDirs.length === 0) return 'CDI is disabled in the settings of the daemon'
  return warnings[0] ?? `put the vendor's CDI spec file into ${specDirs.join(' or ')}`
}

/** The edits of each device, after those of its spec file. */
function cdiEdits(cdi: CdiDevices, names: readonly string[]): ContainerEdits[] {
  const missing = names.filter((name) => !cdi.byName.has(name))
  if (missing.length > 0) {
    const remedy =
      cdi.byName.size > 0 && cdi.warnings.length === 0 ? '`shoal info` lists the devices of this host' : hint(cdi)
    throw invalid(
      'noSuchDevice',
      `CDI device injection failed: unresolvable CDI devices ${missing.join(', ')}: ${remedy}`,
    )
  }
  const devices = names.map((name) => cdi.byName.get(name)!)
  return [...new Set(devices.flatMap((d) => [...(d.spec.containerEdits ? [d.spec.containerEdits] : []), d.edits]))]
}

function nvidiaHookEdits(requests: readonly DeviceRequest[]): ContainerEdits {
  const ids = requests.flatMap(({ Count, DeviceIDs }) =>
    DeviceIDs?.length
      ? DeviceIDs
      : Count! < 0
        ? ['all']
        : Array.from({ length: Math.min(Number(Count), GPUS_MAX) }, (_, i) => String(i)),
  )
  const wanted = requests.flatMap((r) => r.Capabilities?.flat() ?? [])
  const capabilities = NVIDIA_CAPABILITIES.filter((c) => wanted.includes(c))
  return {
    env: [
      `NVIDIA_VISIBLE_DEVICES=${ids.includes('all') ? 'all' : [...new Set(ids)].join(',')}`,
      ...(capabilities.length > 0 ? [`NVIDIA_DRIVER_CAPABILITIES=${capabilities.join(',')}`] : []),
    ],
    hooks: [
      {
        hookName: 'prestart',
        path: programInPath(NVIDIA_HOOK)!,
        args: [NVIDIA_HOOK, 'prestart'],
        env: [`PATH=${DEFAULT_PATH}`],
      },
    ],
  }
}

/** What `info` and the node's description say about devices. */
export async function deviceInventory(registry: CdiRegistry): Promise<DeviceInventory> {
  const { specDirs, byName, warnings } = await registry.read()
  const names = [...byName.keys()].sort()
  const kind = gpuKind(names, null)
  return {
    specDirs,
    devices: names.map((name) => ({
      name,
      nodes: (byName.get(name)!.edits.deviceNodes ?? []).map((n) => n.hostPath || n.path),
    })),
    gpus: kind === null ? [] : singleGpus(names, kind),
    hasGpuDriver: kind !== null || programInPath(NVIDIA_HOOK) !== null,
    warnings,
  }
}
