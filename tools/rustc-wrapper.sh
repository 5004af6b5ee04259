#!/usr/bin/env bash
# Compiles test programs without optimisation, which a cargo profile cannot say. The libraries that they link keep their level.
# Optimising a test takes several times as long as running it.
# Not sh: dash drops variables with a hyphen, such as CARGO_BIN_EXE_trireme-jepsen.
case " $* " in
  *" opt-level=1 "*" --test "*) exec "$@" -C opt-level=0 ;;
  *) exec "$@" ;;
esac
