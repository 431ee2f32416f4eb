/** Reads lines of "name value", as in cpu.stat and memory.stat. */
export function parseFlat(text: string): Record<string, number> {
  const values: Record<string, number> = {}
  for (const line of text.split('\n')) {
    const [name, value] = line.split(' ')
    if (name && value !== undefined) values[name] = Number(value)
  }
  return values
}

/** The transfers of one device. */
export interface BlkioCounter {
  readonly major: number
  readonly minor: number
  readonly op: string
  readonly bytes: number
  readonly ops: number
}

/** Reads io.stat of cgroup v2: "8:0 rbytes=1 wbytes=2 rios=3 wios=4 dbytes=0 dios=0". */
export function parseIoStat(text: string): BlkioCounter[] {
  return text.split('\n').flatMap((line) => {
    const [device = '', ...pairs] = line.trim().split(' ')
    const [major, minor] = device.split(':').map(Number)
    if (major === undefined || minor === undefined || Number.isNaN(major)) return []
    const values = Object.fromEntries(pairs.map((p) => p.split('=') as [string, string]))
    return [
      { major, minor, op: 'read', bytes: Number(values.rbytes ?? 0), ops: Number(values.rios ?? 0) },
      { major, minor, op: 'write', bytes: Number(values.wbytes ?? 0), ops: Number(values.wios ?? 0) },
    ]
  })
}

/** Reads blkio.throttle.io_service_bytes and io_serviced of cgroup v1: "8:0 Read 4096". */
export function parseBlkio(bytes: string, ops: string): BlkioCounter[] {
  const read = (text: string): Map<string, number> => {
    const values = new Map<string, number>()
    for (const line of text.split('\n')) {
      const [device, op, value] = line.split(' ')
      if (device && op && value !== undefined) values.set(`${device} ${op.toLowerCase()}`, Number(value))
    }
    return values
  }
  const counts = read(ops)
  return [...read(bytes)].map(([key, value]) => {
    const [device = '', op = ''] = key.split(' ')
    const [major = 0, minor = 0] = device.split(':').map(Number)
    return { major, minor, op, bytes: value, ops: counts.get(key) ?? 0 }
  })
}

/** The length of a clock tick in /proc and cpuacct.stat. USER_HZ is 100 on every present Linux (sysconf(3)). */
const NS_PER_TICK = 1e7

/** Parses /proc/stat (proc(5)): the host's CPU time in ns, and the number of online CPUs. */
export function parseProcStat(text: string): { readonly systemNs: number; readonly onlineCpus: number } {
  let systemNs = 0
  let onlineCpus = 0
  for (const line of text.split('\n')) {
    // Other lines have a number for each interrupt.
    if (!line.startsWith('cpu')) continue
    const [name = '', ...fields] = line.split(/\s+/)
    // The fields are user nice system idle iowait irq softirq. The time of guests is part of user.
    if (name === 'cpu') systemNs = fields.slice(0, 7).reduce((sum, f) => sum + Number(f), 0) * NS_PER_TICK
    else if (/^cpu\d+$/.test(name)) onlineCpus++
  }
  return { systemNs, onlineCpus }
}

/** From clock ticks to ns. */
export const ticksToNs = (ticks: number): number => ticks * NS_PER_TICK
