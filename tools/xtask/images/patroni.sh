# PostgreSQL and Patroni.
ln -sr usr/lib/postgresql/*/bin/* usr/local/bin/
rm -rf usr/lib/postgresql/*/lib/{bitcode,llvmjit*}

# Importing compiles the modules. Otherwise each container would do so when it starts.
env -i PYTHONHOME="$PWD/usr" PYTHONPATH="$PWD/usr/lib/python3/dist-packages" LD_LIBRARY_PATH="$(echo "$PWD"/usr/lib/*-linux-gnu)" \
  usr/lib/*-linux-gnu/ld-linux-*.so.? usr/bin/python3 \
  -c 'import patroni.__main__, patroni.api, patroni.ctl, patroni.ha, patroni.validator, patroni.dcs.kubernetes'
