// The limits for the pauses of a sized volume's writers (docs/reference/volumes.md, "Pauses").

/** For how many minutes a pause is reported. */
export const PAUSE_WINDOW_MINUTES = 15
/** From this duration on, a pause counts towards the problem `volume_slow`. */
export const LONG_PAUSE_MS = 2000
