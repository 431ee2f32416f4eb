/** The options of V8 with which the soaks of the cluster simulation run. */
export const SIMULATION_FLAGS = [
  // Most objects of a command or a request then die before they are copied.
  '--min-semi-space-size=64',
  '--max-semi-space-size=64',
  // In MB. With the default, V8 marks the whole heap several times for each seed.
  '--initial-old-space-size=1000',
  // Helper threads shorten the pauses, but add CPU time.
  '--single-threaded-gc',
  // Code that only some seeds need is not compiled again.
  '--no-flush-bytecode',
]
