import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'

const PROGRAMS = `/usr/lib/postgresql/${readdirSync('/usr/lib/postgresql').at(-1)}/bin`
/** The size of pgbench's tables at scale 1. */
export const BYTES_PER_SCALE = 15.7e6

const asPostgres = (command) => `setpriv --reuid postgres --regid postgres --clear-groups ${PROGRAMS}/${command}`

/** Runs a script in a directory, and returns its output. */
export const shell = async (cwd, script) =>
  (await promisify(execFile)('bash', ['-euo', 'pipefail', '-c', script], { cwd })).stdout

/** A server of Debian's PostgreSQL. It listens only on a Unix socket in `root`. */
export class Postgres {
  #isRunning = false

  constructor({ root, data, port = 5432, cgroup = '' }) {
    Object.assign(this, { root, data, port, cgroup })
  }

  /** Creates pgbench's tables, and leaves the server running. */
  async create(scale, { fillFactor = 100, settings = [] } = {}) {
    await shell(this.root, `install -d -o postgres -m 700 ${this.data}; ${asPostgres(`initdb -N ${this.data}`)}`)
    appendFileSync(`${this.data}/postgresql.conf`, `${settings.join('\n')}\n`)
    await this.start()
    await this.pgbench(`-q -i -s ${scale} -F ${fillFactor}`)
  }

  async start() {
    const { root, data, port, cgroup } = this
    const start = asPostgres(
      `pg_ctl -w -D ${data} -l ${port}.log -o '-c listen_addresses= -k ${root} -p ${port}' start`,
    )
    await shell(root, cgroup ? `echo $$ >${cgroup}/cgroup.procs; ${start}` : start)
    this.#isRunning = true
  }

  async stop(mode = 'immediate') {
    if (this.#isRunning) await shell(this.root, asPostgres(`pg_ctl -t 600 -D ${this.data} -m ${mode} stop`))
    this.#isRunning = false
  }

  pgbench(flags) {
    return shell(this.root, this.#client(`pgbench ${flags}`))
  }

  /** Returns the transactions a second of four clients. */
  async rate(seconds, flags = '') {
    return Number(/^tps = (\d+)/m.exec(await this.pgbench(`-n -c 4 -T ${seconds} ${flags}`))[1])
  }

  /** Runs four clients at a fixed rate, until the signal is aborted or the flags end the run. */
  async atRate(rate, onCommit, signal, moreFlags = '-T 3600') {
    const script = await shell(this.root, `${PROGRAMS}/pgbench --show-script tpcb-like 2>&1`)
    writeFileSync(`${this.root}/script.sql`, `${script}DO $$BEGIN RAISE NOTICE 'committed'; END$$;\n`)
    const scale = (await this.sql('select count(*) from pgbench_branches')).trim()
    const flags = `-n -c 4 -f script.sql -s ${scale} -R ${rate} ${moreFlags}`
    const command = `exec ${this.#client(`pgbench ${flags}`)}`
    const clients = spawn('sh', ['-c', command], { cwd: this.root, stdio: ['ignore', 'ignore', 'pipe'] })
    createInterface(clients.stderr).on('line', (line) =>
      line.endsWith(' committed') ? onCommit() : console.error(line),
    )
    signal?.addEventListener('abort', () => clients.kill())
    const [status] = await once(clients, 'close')
    if (status !== 0 && !signal?.aborted) throw new Error(`pgbench has exited with status ${status}`)
  }

  /** The same for some time. Returns each transaction's end, and its latency from the time when it was due. */
  async latencies(rate, seconds, onCommit = () => {}) {
    await this.atRate(rate, onCommit, null, `-T ${seconds} --log --log-prefix latencies`)
    const log = `${this.root}/${readdirSync(this.root).find((name) => name.startsWith('latencies'))}`
    const lines = readFileSync(log, 'utf8').trim().split('\n')
    rmSync(log)
    return lines.map((line) => {
      const [, , latencyUs, , endSeconds, endUs] = line.split(' ')
      return { endMs: endSeconds * 1000 + endUs / 1000, latencyMs: latencyUs / 1000 }
    })
  }

  /** Returns the files of a table or index, relative to the data directory. */
  async filesOf(relation) {
    const path = (await this.sql(`select pg_relation_filepath($$${relation}$$)`)).trim()
    return (await shell(this.data, `ls -d ${path}* | grep -v '_[a-z]*$'`)).trim().split('\n')
  }

  /** Runs four clients until `fn` has ended. */
  async underLoad(fn) {
    const command = `exec ${this.#client('pgbench -n -c 4 -T 3600')}`
    const clients = spawn('sh', ['-c', command], { cwd: this.root, stdio: ['ignore', 'ignore', 'inherit'] })
    const exited = once(clients, 'exit')
    try {
      const result = await fn()
      if (clients.exitCode !== null) throw new Error('pgbench has ended early')
      return result
    } finally {
      clients.kill()
      await exited
    }
  }

  sql(statement) {
    return shell(this.root, this.#client(`psql -XAt -c '${statement}'`))
  }

  /** Returns the number of write transactions so far. */
  async transactions() {
    return Number(await this.sql('select pg_snapshot_xmax(pg_current_snapshot())'))
  }

  /** Removes its tables from the page cache, so that two servers begin alike. */
  dropCache() {
    return shell(this.root, `find ${this.data}/base -size +8M -exec dd if={} iflag=nocache count=0 status=none ';'`)
  }

  #client(command) {
    return asPostgres(`${command} -h ${this.root} -p ${this.port} postgres`)
  }
}
