# The libraries that the Python package works with, for its tests and the check of its types.

source tests/venv.sh

python_environment() {
    environment python "pytest>=9,<10" "pytest-asyncio>=1,<2" numpy==2.4.6 pyarrow==27.0.0 pandas==3.1.2 polars==2.2.0 \
        turbopuffer==3.1.0 haystack-ai==3.6.0 llama-index-core==0.14.26 "ray[data]==2.61.0" psutil nbclient ipykernel \
        pandas-stubs==3.1.2.261202 pyarrow-stubs==26.0.1.20261224
}
