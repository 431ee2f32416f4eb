import type { Command } from './flags.js'

/** Adds the flags that come before the first word. */
export function globalFlags(program: Command): Command {
  return program
    .option('--config <dir>', 'location of client config files')
    .option('-c, --context <name>', 'name of the context to use to connect to the daemon')
    .option('-D, --debug', 'enable debug mode')
    .option('-H, --host <address>', 'daemon socket to connect to')
    .option('-l, --log-level <level>', '"debug" adds stack traces to errors, "error" and "fatal" hide warnings', 'info')
    .option('--tls', 'use TLS; implied by --tlsverify')
    .option('--tlscacert <file>', 'trust certs signed only by this CA')
    .option('--tlscert <file>', 'path to TLS certificate file')
    .option('--tlskey <file>', 'path to TLS key file')
    .option('--tlsverify', 'use TLS and verify the remote')
    .option('-v, --version', 'print version information and quit')
}
