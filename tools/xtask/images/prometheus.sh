# Prometheus from conda-forge, because Debian builds it without Kubernetes service discovery.
command -v micromamba > /dev/null || { echo "Install micromamba, which then downloads Prometheus."; exit 1; }
micromamba create --quiet --yes --channel conda-forge --prefix "$PWD/conda" prometheus=2.34.0
cp conda/bin/prometheus usr/local/bin/
rm -rf conda
