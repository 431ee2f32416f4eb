import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { createServer, type Server, type Socket } from 'node:net'
import { basename, dirname, join } from 'node:path'
import type { ReadStream, WriteStream } from 'node:tty'
import { promisify } from 'node:util'
import { systemClock } from '../../src/common/index.js'
import { Bridge } from './bridge.js'
import type { Hardware } from './hardware.js'
import { CAPTURE, qemu } from './qemu.js'
import { UML, uml } from './uml.js'
import { Wire } from './wire.js'

/** Scripts here run in machines, those in images/ make what machines start from. */
const SCRIPTS = 'test/vm'

/** What agent.sh writes when it starts to take commands, and what stands before the status of each. */
const READY = /<machine ready>\n/
const END = /\n<status (\d+)>\n/
/** A last line that may become END. */
const PERHAPS_END = /\n<[^\n]*$/
/** How often an empty line follows a command that has not ended. */
const EMPTY_LINE_INTERVAL_MS = 5000

export interface MachineOptions extends Hardware {
  /**
   * The Debian suite whose kernel it runs under qemu: bullseye 5.10, bookworm 6.1, trixie 6.12. For ARM64, add -arm64 or
   * -arm64-16k. Or `uml` for User-Mode Linux.
   */
  readonly kernel: string
  /**
   * The Debian suite of its file system, or `build`: busybox and this build alone, which takes commands within seconds.
   * Or the path of a package (.deb), which is extracted with its dependencies.
   */
  readonly root: string
  /** Gives a Debian this build as a disk, which install.sh installs. */
  readonly build?: boolean
  /** Files and folders that lie in /run/vm there, where commands run. */
  readonly files?: readonly string[]
  /** A machine whose wire this one shares, with any number of others. Either all or none run User-Mode Linux. */
  readonly beside?: Machine
  readonly bootSeconds?: number
}

export interface Outcome {
  readonly status: number
  /** Standard output and error together. */
  readonly output: string
}

/**
 * A virtual machine with a Debian kernel under qemu, or with User-Mode Linux. Its disks are throw-away copies. Commands go over a
 * serial line, so that a test may take its network apart. It ends with this process, however that ends.
 */
export class Machine {
  /** 10.90.0.1; the machine beside it has 10.90.0.2. Further ones have no address until they are given one. */
  readonly address: string
  /** Seconds that each reboot took so far. */
  readonly reboots: number[] = []
  /** What came over the line and nobody has taken yet. */
  private text = ''
  private look: () => void = () => {}
  private line: Socket | null = null
  private ended: Error | null = null
  private isClosed = false

  private constructor(
    readonly folder: string,
    private readonly server: Server,
    connected: Promise<Socket>,
    private readonly child: ChildProcess,
    private readonly wire: Wire | Bridge,
    number: number,
  ) {
    this.address = `10.90.0.${number}`
    let stderr = ''
    child.stderr!.on('data', (text) => {
      stderr += text
    })
    const end = (reason: string): void => {
      this.ended ??= new Error(`the machine ended: ${reason} ${stderr.trim()}`)
      this.look()
    }
    child.on('error', (e) => end(e.message))
    child.on('close', (code, signal) => end(`${signal ?? code}`))
    void connected.then((line) => {
      this.line = line
      line.setEncoding('utf8')
      line.on('error', () => {}) // its process exits too, and that is reported
      line.on('data', (text: string) => {
        this.text += text
        this.look()
      })
    })
  }

  /** Makes what is missing of kernel and file system, and resolves when the machine takes commands. */
  static async boot(o: MachineOptions): Promise<Machine> {
    const isUml = o.kernel === UML
    if (o.beside && o.beside.wire instanceof Bridge !== isUml)
      throw new Error('machines of qemu and of User-Mode Linux cannot share a wire')
    const kernel = await (isUml ? make('uml-kernel.sh') : make('kernel.sh', o.kernel))
    const isPackage = o.root.endsWith('.deb')
    const debian = o.root === 'build' || isPackage ? null : await make('debian.sh', o.root)
    const folder = runFolder(dirname(kernel))
    try {
      const image = join(folder, 'build.img')
      const makeBuild = (): Promise<string> =>
        isPackage ? make('extracted.sh', image, o.root) : make('build.sh', image)
      const build = debian === null || o.build ? await makeBuild() : null
      const files = join(folder, 'files')
      mkdirSync(files)
      const scripts = readdirSync(SCRIPTS).filter((name) => name.endsWith('.sh'))
      for (const path of [...scripts.map((name) => join(SCRIPTS, name)), ...(o.files ?? [])])
        cpSync(path, join(files, basename(path)), { recursive: true })
      await promisify(execFile)('mkfs.ext4', ['-q', '-O', '^has_journal', '-d', files, `${files}.img`, '2G'])
      rmSync(files, { recursive: true })
      const server = createServer()
      await new Promise<void>((resolve, reject) => server.on('error', reject).listen(join(folder, 'line'), resolve))
      const connected = new Promise<Socket>((resolve) => server.once('connection', resolve))
      const disks = { root: debian ?? build!, files: `${files}.img`, build: debian ? build : null }
      const wire = o.beside?.wire ?? (await (isUml ? Bridge.create() : Wire.lay(`${folder}-`)))
      const number = wire.plug()
      let child: ChildProcess
      try {
        child = await (isUml ? uml : qemu)(o, { kernel, disks, folder, wire: wire.path, number })
      } catch (e) {
        server.close()
        wire.unplug()
        throw e
      }
      const machine = new Machine(folder, server, connected, child, wire, number)
      try {
        await machine.take('the boot', READY, o.bootSeconds ?? 600)
        return machine
      } catch (e) {
        await machine.close()
        throw e
      }
    } catch (e) {
      rmSync(folder, { recursive: true, force: true })
      throw e
    }
  }

  /** Runs a shell command as root in /run/vm, one at a time. `print` gets the output as it comes. */
  async run(command: string, o: { seconds?: number; print?: (text: string) => void } = {}): Promise<Outcome> {
    // User-Mode Linux sometimes misses the interrupt for input, and reads that input only when more arrives.
    const timer = systemClock.every(EMPTY_LINE_INTERVAL_MS, () => this.line!.write('\n'))
    try {
      return await this.send(command, o)
    } finally {
      timer.cancel()
    }
  }

  /** Runs a script of /run/vm. One that ends with status 100 wants a reboot, and runs again with VM_BOOT one higher. */
  async script(name: string, o: { seconds?: number; print?: (text: string) => void } = {}): Promise<number> {
    for (let boot = 1; ; boot++) {
      const { status } = await this.run(`VM_BOOT=${boot} ./${name}`, { seconds: 3600, ...o })
      if (status !== 100) return status
      await this.reboot()
    }
  }

  /** A shell for whoever sits at these streams; resolves with its status. */
  async shell(input: ReadStream, output: WriteStream): Promise<number> {
    const size = output.isTTY ? `rows ${output.rows} cols ${output.columns}` : ''
    const type = (keys: Buffer): boolean => this.line!.write(keys)
    const ended = this.send(
      `exec </dev/ttyS1; stty sane ${size}; $(command -v bash || echo sh) -i; status=$?; stty raw -echo; exit $status`,
      { seconds: 7 * 24 * 3600, print: (text) => output.write(text) },
    )
    if (input.isTTY) input.setRawMode(true)
    input.on('data', type)
    // What is piped in ends as at a terminal: with ^D
    input.on('end', () => this.line!.write('\x04'))
    try {
      return (await ended).status
    } finally {
      if (input.isTTY) input.setRawMode(false)
      input.off('data', type).pause()
    }
  }

  /** The output of a command that has to succeed. */
  async ok(command: string, seconds?: number): Promise<string> {
    const r = await this.run(command, { seconds })
    if (r.status !== 0) throw new Error(`${command}: ${r.status}: ${r.output.trim()}`)
    return r.output.trim()
  }

  /** What has passed its wire, as bytes with pcap's headers between them. */
  captured(): Buffer {
    return readFileSync(join(this.folder, CAPTURE))
  }

  /** Restarts it in order; resolves when it takes commands again, with the seconds that took. Only for a Debian. */
  async reboot(seconds = 900): Promise<number> {
    const began = systemClock.monotonic()
    await this.run('systemctl --no-block reboot')
    await this.waitForBoot(seconds)
    this.reboots.push((systemClock.monotonic() - began) / 1000)
    return this.reboots.at(-1)!
  }

  /** After a reboot that the machine has begun by itself: resolves when it takes commands again. */
  async waitForBoot(seconds = 900): Promise<void> {
    await this.take('the reboot', READY, seconds)
  }

  /** Stops or continues its process. The machine's clock keeps running. */
  setPaused(isPaused: boolean): void {
    this.child.kill(isPaused ? 'SIGSTOP' : 'SIGCONT')
  }

  /** Switches it off as if its plug were pulled. */
  async close(): Promise<void> {
    if (this.ended === null) {
      const ended = new Promise((resolve) => this.child.once('close', resolve))
      this.child.kill('SIGKILL')
      await ended
    }
    if (this.isClosed) return
    this.isClosed = true
    this.line?.destroy()
    this.server.close()
    this.wire.unplug()
    rmSync(this.folder, { recursive: true, force: true })
  }

  /** Sends a command to agent.sh, and waits for its outcome. */
  private async send(command: string, o: { seconds?: number; print?: (text: string) => void }): Promise<Outcome> {
    this.line!.write(`${Buffer.from(command).toString('base64')}\n`)
    const [output, status] = await this.take(command, END, o.seconds ?? 120, o.print)
    return { status: Number(status), output }
  }

  /** Waits until `pattern` comes over the line: what stood before it, and its first group. */
  private take(
    what: string,
    pattern: RegExp,
    seconds: number,
    print?: (lines: string) => void,
  ): Promise<[string, string]> {
    return new Promise((resolve, reject) => {
      let printed = 0
      const fail = (reason: string): void => {
        timer.cancel()
        this.look = () => {}
        const console = readFileSync(join(this.folder, 'console'), 'utf8').trimEnd().split('\n').slice(-20).join('\n')
        reject(new Error(`${what}: ${reason}\n${this.text.slice(-2000)}\nIts kernel's last messages:\n${console}`))
      }
      const timer = systemClock.after(seconds * 1000, () => fail(`not within ${seconds} s`))
      this.look = () => {
        const found = pattern.exec(this.text)
        const end = (found ?? PERHAPS_END.exec(this.text))?.index ?? this.text.length
        if (end > printed) print?.(this.text.slice(printed, end))
        printed = Math.max(printed, end)
        if (found) {
          timer.cancel()
          this.look = () => {}
          const before = this.text.slice(0, found.index)
          this.text = this.text.slice(found.index + found[0].length)
          resolve([before, found[1] ?? ''])
        } else if (this.ended) fail(this.ended.message)
      }
      this.look()
    })
  }
}

/** Runs a recipe beside this file. Each prints the path of what it made, or found ready. */
export async function make(recipe: string, ...args: string[]): Promise<string> {
  const p = spawn(join(SCRIPTS, 'images', recipe), args, { stdio: ['ignore', 'pipe', 'inherit'] })
  let path = ''
  p.stdout.on('data', (text) => {
    path += text
  })
  const status = await new Promise((resolve, reject) => p.on('error', reject).on('close', resolve))
  if (status !== 0) throw new Error(`${recipe} ${args.join(' ')} ended with ${status}`)
  return path.trim()
}

/** A folder in the cache for one machine. It is named after this process, so that later ones can tell what a killed one left. */
function runFolder(cache: string): string {
  for (const name of readdirSync(cache)) {
    const pid = /^run-(\d+)-/.exec(name)?.[1]
    if (pid && !existsSync(`/proc/${pid}`)) rmSync(join(cache, name), { recursive: true, force: true })
  }
  return mkdtempSync(join(cache, `run-${process.pid}-`))
}
