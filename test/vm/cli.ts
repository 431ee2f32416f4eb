import { basename } from 'node:path'
import { Command, InvalidArgumentError } from 'commander'
import { Machine, type MachineOptions } from './machine.js'

const count = (v: string): number => {
  if (!/^[1-9]\d*$/.test(v)) throw new InvalidArgumentError(`"${v}" is not a whole number above 0`)
  return Number(v)
}

const program = new Command('npm run vm --').description(
  'Machines with other kernels, under qemu or as User-Mode Linux',
)
const machine = (name: string, description: string): Command =>
  program
    .command(name)
    .description(description)
    .argument(
      '<kernel>',
      'Debian suite of the kernel: bullseye 5.10, bookworm 6.1, trixie 6.12; or "uml" for User-Mode Linux',
    )
    .argument(
      '<root>',
      'Debian suite of the file system (bookworm, trixie), or "build" for this build and busybox alone',
    )
    .option('--cpus <n>', 'CPUs (default: 2 under qemu, 1 with User-Mode Linux)', count)
    .option('--memory <mb>', 'memory in MB', count, 2048)

interface Options {
  readonly cpus?: number
  readonly memory: number
}

const boot = (kernel: string, root: string, files: readonly string[], o: Options): Promise<Machine> => {
  const options: MachineOptions = { kernel, root, files, build: true, cpus: o.cpus, memoryMb: o.memory }
  return Machine.boot(options)
}

machine('run', 'run a script as root; its exit status is that of this command')
  .argument('<script>')
  .argument('[files...]', 'what lies beside it')
  .action(async (kernel: string, root: string, script: string, files: string[], o: Options) => {
    const m = await boot(kernel, root, [script, ...files], o)
    try {
      process.exitCode = await m.script(basename(script), { print: (text) => process.stdout.write(text) })
    } finally {
      await m.close()
    }
  })

machine('shell', 'a shell in it, as root; the machine ends with the shell')
  .argument('[files...]', 'what lies in its folder')
  .action(async (kernel: string, root: string, files: string[], o: Options) => {
    const m = await boot(kernel, root, files, o)
    try {
      process.exitCode = await m.shell(process.stdin, process.stdout)
    } finally {
      await m.close()
    }
  })

program.parseAsync().catch((e: unknown) => {
  process.stderr.write(`vm: ${(e as Error).message}\n`)
  process.exitCode = 1
})
